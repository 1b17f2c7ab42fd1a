package console

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/operations/returning"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// A message that is still being retried is not in the failure store, so its error has no card on the queue's page. The
// page lists such errors separately. It takes them from the consumers' reports and, where those lack a text, from the
// messages in the delay and hold queues on the broker.

const (
	maxRetryingErrors = 3

	// brokerReadLifetime is how long the result of reading messages on a broker is reused. Otherwise an open page would
	// read them at each update. On RabbitMQ, each read of a delay queue holds up its retries.
	brokerReadLifetime = time.Minute

	// shortReadLifetime is for a result that is empty or incomplete. The first failures may still be on their way to
	// the queue that was read.
	shortReadLifetime = 5 * time.Second
)

// lacksErrorText reports whether messages fail, and the page has no text for their error. Only the retrying messages on
// the broker can then say why.
func (page *queuePage) lacksErrorText() bool {
	hasErrorCard := func(c queuestate.Cause) bool {
		return slices.ContainsFunc(page.Errors.Cards, func(card errorCard) bool { return card.ID == c.Group })
	}
	// Causes are the errors that the consumers report.
	unexplained := slices.ContainsFunc(page.Causes, func(c queuestate.Cause) bool { return c.Title == "" && !hasErrorCard(c) })
	attemptsFail := page.State == queuestate.Failing && !page.NewDeadLetters
	mayHaveRetries := attemptsFail || page.Retrying > 0 || page.Held > 0
	failsWithoutCard := mayHaveRetries && len(page.Errors.Cards) == 0
	return !page.State.Well() && (unexplained || failsWithoutCard)
}

// findRetrying searches a queue's delay and hold queues, or returns a recent result. It checks no permission, so the
// caller must know that the user may see the queue.
func findRetrying(rc *requestContext, queue incident.Source, policy *failures.Policy) *retryingMessages {
	rules := maskingRules(policy)
	if found := rc.retrying.get(queue, rules); found != nil {
		return found
	}
	i := slices.IndexFunc(rc.Brokers, func(b Broker) bool { return b.Name == queue.Broker })
	if i < 0 || rc.isTemporary() {
		return &retryingMessages{Matches: returning.Unsearched("this console does not read them")}
	}
	b := &rc.Brokers[i]
	toSearch := returning.Source{Broker: queue.Broker, Queue: queue.Queue, Driver: b.Driver, Listed: b.listedQueueNames(), Counted: b.listedMessageCounts()}
	found := &retryingMessages{Matches: returning.Search(rc.ctx, filterOfQueue(queue), policy, []returning.Source{toSearch}), At: time.Now(), rules: rules}
	if rc.ctx.Err() == nil { // do not cache a search that was cut short
		rc.retrying.put(queue, found)
	}
	return found
}

// retryingMessages is the result of a search for one queue's retrying and held messages. It has no headers or bodies,
// so all users share it.
type retryingMessages struct {
	*returning.Matches
	At    time.Time
	rules string // the maskingRules by which its errors were masked
}

// Errors returns an example of each of the latest errors.
func (r *retryingMessages) Errors() (examples []string) {
	if r == nil {
		return nil
	}
	seen := map[string]bool{}
	for _, m := range r.Messages {
		if id := fingerprint.ID(m.Error); m.Error != "" && !seen[id] && len(examples) < maxRetryingErrors {
			seen[id] = true
			examples = append(examples, m.Error)
		}
	}
	return examples
}

// retryingCache has the last search for each queue.
type retryingCache struct {
	mu      sync.Mutex
	byQueue map[incident.Source]*retryingMessages
}

// get returns the last search for a queue, or nil. It first drops all that are too old, or were masked by other rules.
func (c *retryingCache) get(source incident.Source, rules string) *retryingMessages {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.byQueue, func(_ incident.Source, r *retryingMessages) bool {
		age := time.Since(r.At)
		isOld := age > brokerReadLifetime || (r.Searched == 0 && age > shortReadLifetime)
		return isOld || r.rules != rules
	})
	return c.byQueue[source]
}

func (c *retryingCache) put(source incident.Source, r *retryingMessages) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byQueue == nil {
		c.byQueue = map[incident.Source]*retryingMessages{}
	}
	c.byQueue[source] = r
}

// retryingError is an error of recent attempts, whose messages are still being retried.
type retryingError struct {
	Group    string // the error's fingerprint
	Text     string
	Attempts int64 // 0 if no consumer reports them

	isFromMessage bool // Text comes from a message on the broker, and not from a consumer's report
}

// RetryingErrors joins the errors that the consumers report (Causes) with those found in retrying messages. It leaves
// out the errors that have a card.
func (page queuePage) RetryingErrors() (all []retryingError) {
	for _, c := range page.Causes {
		all = append(all, retryingError{Group: c.Group, Text: cmp.Or(c.Title, c.Type, "an error whose text was not read"), Attempts: c.Count})
	}
	for _, text := range page.Returning.Errors() {
		all = withErrorText(all, text)
	}
	return slices.DeleteFunc(all, func(r retryingError) bool {
		return slices.ContainsFunc(page.Errors.Cards, func(c errorCard) bool { return c.ID == r.Group || c.hasError(r.Text) })
	})
}

// withErrorText adds the text of a retrying message's error to all. If a consumer has reported that error, its entry
// gets the text. Otherwise the text gets a new entry.
//
// The text has no stack frames, so its fingerprint may differ from the reported one. If just one error was reported,
// the text is therefore taken to be that one's.
func withErrorText(all []retryingError, text string) []retryingError {
	i := slices.IndexFunc(all, func(r retryingError) bool { return r.Group == fingerprint.ID(text) })
	if i < 0 && len(all) == 1 && !all[0].isFromMessage {
		i = 0 // the only reported error
	}
	if i < 0 {
		return append(all, retryingError{Group: fingerprint.ID(text), Text: text, isFromMessage: true})
	}
	all[i].Text = text
	all[i].isFromMessage = true
	return all
}

// hasError reports whether the card's title is that of this error.
func (c errorCard) hasError(text string) bool {
	return fingerprint.ShortTitle(cmp.Or(c.Title, c.Headline)) == fingerprint.ShortTitle(fingerprint.Title(text))
}
