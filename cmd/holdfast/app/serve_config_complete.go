package app

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/driver/management"
	"github.com/holdfast-mq/holdfast/topology"
)

// Complete fills in the defaults, and returns all mistakes that show without opening a broker.
func (c *ServeConfig) Complete() (mistakes error) {
	if c.isUnconfigured() {
		c.PrimaryBroker().Config.URL = LocalBroker
	}
	for _, b := range c.Brokers {
		patternErr := b.splitPatterns()
		mistakes = errors.Join(mistakes, patternErr, b.checkVirtualHosts())
	}
	hasExternalBroker := false
	definedAt := map[Config]string{} // the line or flag that gives each broker
	for _, b := range c.Brokers {
		hasExternalBroker = hasExternalBroker || schemeOf(b.Config.URL) != "embedded"
		hasURL := strings.Contains(b.Config.URL, ":") // it is neither empty nor invalidURL
		if other := definedAt[b.Config]; other != "" && hasURL {
			mistakes = errors.Join(mistakes, b.errorf("this broker is configured twice (see %s): give each broker one name", other))
		}
		definedAt[b.Config] = b.Where
		urlErr := b.completeURLs()
		mistakes = errors.Join(mistakes, urlErr, b.checkQueues(c.sourcesAt(b.Config.URL)))
	}
	c.chooseMode(hasExternalBroker) // whether serve only watches, or also takes messages
	if c.Store.URL == "" && hasExternalBroker {
		return errors.Join(mistakes, errors.New("which database should keep the messages? It will have their only copy. Set store.url or HOLDFAST_STORE to "+failureStoreForms))
	}
	c.Store.URL = cmp.Or(c.Store.URL, LocalStore)
	if mistakes == nil { // otherwise a wrong URL of the store could be reported twice
		mistakes = c.checkDatabases()
	}
	return mistakes
}

// isUnconfigured reports whether nothing names a broker or a store, so that serve runs its own embedded broker.
//
// With a store but no broker, somebody may just have forgotten a variable. An embedded broker would then take the real
// one's name, and get the replays that are meant for it.
func (c *ServeConfig) isUnconfigured() bool {
	b := c.PrimaryBroker()
	hasOnlyDefault := len(c.Brokers) == 1 && b.Name == DefaultBroker
	namesNothing := b.Config.URL == "" && b.Management == "" && c.Store.URL == ""
	return hasOnlyDefault && namesNothing
}

func (c *ServeConfig) checkDatabases() error {
	_, storeErr := c.Store.backend()
	_, outboxErr := c.OutboxDatabase().backend()
	return cmp.Or(c.Store.CheckForFailureStore(), storeErr, outboxErr)
}

// completeURLs checks the broker's URL, and fills in that of the management API.
func (b *ServedBroker) completeURLs() (err error) {
	switch url := b.Config.URL; {
	case url == invalidURL:
		return nil
	case url == "":
		return b.errorf("which broker? Give it a url in the file. For the broker %q, you can also set HOLDFAST_BROKER", DefaultBroker)
	case openerOf(url) == nil:
		return b.errorf("a broker URL begins with one of %s", URLForms())
	}
	b.Config.Name = "holdfast serve"
	b.Management, err = ManagementURL(b.Management, b.Config.URL)
	if err == nil && b.Management != "" {
		_, err = management.New(management.Config{URL: b.Management}) // only checks the URL
	}
	if err != nil {
		return b.errorf("%w", err)
	}
	return nil
}

var errNoQueueName = errors.New("this is not the name of a queue")

var errInternalQueue = errors.New("this queue is one of Holdfast's own, and its messages are still on their way: name the queue that the service consumes, under queues")

// checkQueues refuses the names under "queues" and "dead_letters" whose messages the store must not take. consumedAt
// has the queues that services consume, each with the line or flag that names it.
func (b *ServedBroker) checkQueues(consumedAt map[string]string) (mistakes error) {
	for i, q := range slices.Concat(b.Queues, b.DeadLetters) {
		var err error
		isSource := i < len(b.Queues) // otherwise it is under dead_letters
		// kind is empty unless the name is that of a queue which Holdfast declares.
		kind := topology.Namespace(b.Config.Namespace).Place(q.Name)
		switch {
		case q.Name == "" || looksLikeURL(q.Name):
			err = q.errorf("%w", errNoQueueName)
		case slices.Contains([]topology.Place{topology.PlaceRung, topology.PlaceHold, topology.PlaceReceipts}, kind): // delay, hold, receipts
			err = q.errorf("%w", errInternalQueue)
		case isSource && kind == topology.PlaceParked:
			err = q.errorf("this is a parked queue: name the queue that the service consumes, or move this one to dead_letters")
		case !isSource && consumedAt[q.Name] != "":
			err = q.errorf("a service consumes this queue (%s), and the store would take its work away: remove it from dead_letters", consumedAt[q.Name])
		}
		mistakes = errors.Join(mistakes, err)
	}
	return mistakes
}

// looksLikeURL recognises a URL with a login that was given in place of a queue's name.
func looksLikeURL(name string) bool {
	return strings.Contains(name, "://") && strings.Contains(name, "@")
}

// sourcesAt returns the queues that services consume on the broker at url, each with the line or flag that names it. It
// covers all entries with that URL, since entries for different namespaces share their queues.
func (c *ServeConfig) sourcesAt(url string) map[string]string {
	sources := map[string]string{}
	for _, b := range c.Brokers {
		if b.Config.URL != url {
			continue
		}
		for _, in := range b.Inboxes {
			sources[in.Queue.Name] = in.Queue.Where
		}
		for _, q := range b.Queues {
			sources[q.Name] = q.Where
		}
	}
	return sources
}
