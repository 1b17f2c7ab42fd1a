package app

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/console"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
)

// openBroker opens b's driver, and resolves the names in its entry. It gives b a guard, which keeps serve from taking
// live work, and a finder for its failure queues. It returns the broker as the failure store's server needs it. After
// an error, out has as much as could be opened, so that --check can go on.
func (svc *StoreService) openBroker(ctx context.Context, b *ServedBroker) (out failures.Broker, mistakes error) {
	b.takesNothing = svc.Config.OnlyWatches()
	opened, err := svc.openDriver(ctx, b)
	if err != nil {
		return out, b.errorf("%w", err)
	}
	if err := svc.Config.checkSensitiveKeys(opened); err != nil {
		return out, b.errorf("sensitive_keys: %w", err)
	}
	forConsole := console.Broker{Name: b.Name, Driver: opened, Rules: b.limitsLookup(opened)}
	forConsole.Queues = b.resolveChosenQueues(ctx, opened)
	svc.consoleBrokers = append(svc.consoleBrokers, forConsole)
	driver, can := opened.(failures.Driver)
	if !can {
		return out, b.errorf("%w: the failure store cannot take messages out of this broker", broker.ErrUnsupported)
	}
	SetManagementLookups(opened, b.Management, VHostOf(b.Config.URL))
	out = failures.Broker{Name: b.Name, Driver: driver, Rules: forConsole.Rules, Releases: b.consumerReleasesLookup()}
	b.guard = &drainGuard{served: b, broker: opened, driver: driver, stopped: new(sync.Map)}
	out.NoReceipts = !svc.Config.needsReceipts()
	out.Drain = b.guard.drain
	out.MissingHint = b.deadLettersHint
	out.ID = string(BrokerIDOf(b.Config.URL))
	b.useFullNames(ctx, opened)
	svc.resolveAddresses(ctx, b, opened) // turns SQS's ARNs and URLs into queue names
	out.Queues, mistakes = b.queuesToDrain(opened)
	b.finder = &queueFinder{served: b, driver: opened, named: out.Queues}
	out.Inboxes, err = svc.openInboxes(ctx, b, opened)
	return out, errors.Join(mistakes, err)
}

// resolveChosenQueues fills b.exactNames from the names under "queues", looks them up on the broker, and returns their
// canonical names, sorted.
func (b *ServedBroker) resolveChosenQueues(ctx context.Context, driver Broker) (names []string) {
	b.exactNames = nil
	for _, q := range b.Queues {
		b.exactNames = append(b.exactNames, patternOf(q))
	}
	b.resolveNames(ctx, driver)
	for _, q := range b.exactNames {
		names = append(names, q.canonicalName())
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// queuesToDrain returns the failure queues that the entry names, each once. To drain a queue is to move its messages
// into the store. The queues that patterns match are added later, by the finder.
func (b *ServedBroker) queuesToDrain(driver broker.FailureQueueNamer) (queues []string, mistakes error) {
	if b.takesNothing {
		return nil, nil
	}
	for _, q := range b.Queues {
		parked, _ := driver.ParkedPlace(q.Name)
		if slices.ContainsFunc(b.Queues, func(source Named) bool { return source.Name == parked }) {
			mistakes = errors.Join(mistakes, q.errorf("%w: the parked queue of this queue is also named as a source", broker.ErrConfig))
		}
		queues = append(queues, parked)
	}
	if len(b.queuePatterns) > 0 && b.Config.SharedParked { // all queues park in the same one, so any name leads to it
		parked, _ := driver.ParkedPlace(b.queuePatterns[0].Name)
		queues = append(queues, parked)
	}
	for _, q := range b.DeadLetters {
		if isHoldQueue(driver, q.Name) {
			mistakes = errors.Join(mistakes, q.errorf("%w: %w", broker.ErrConfig, errInternalQueue))
		}
		queues = append(queues, q.Name)
	}
	slices.Sort(queues)
	return slices.Compact(queues), mistakes
}

// isHoldQueue reports whether queue is a hold queue, whose messages will return to their work queue by themselves. Most
// drivers add their own ending to the work queue's name, so this tries each prefix of queue as that name. SQS keeps
// ".fifo" at the very end. This misses a hold queue whose name also gets a prefix, as on Kafka.
func isHoldQueue(driver broker.FailureQueueNamer, queue string) bool {
	stem := strings.TrimSuffix(queue, ".fifo")
	fifoSuffix := queue[len(stem):] // may be empty
	for end := 1; end < len(stem); end++ {
		if driver.HoldPlace(stem[:end]+fifoSuffix) == queue {
			return true
		}
	}
	return false
}

// openInboxes opens the tables in which b's consumers record the messages that they have processed. driver may be nil.
func (svc *StoreService) openInboxes(ctx context.Context, b *ServedBroker, driver Broker) (out []failures.Inbox, errs error) {
	for _, in := range b.Inboxes {
		records, err := svc.openInbox(ctx, in.Store)
		if err != nil {
			errs = errors.Join(errs, in.Queue.errorf("the inbox: %w", err))
			continue
		}
		// If the broker is down, the name stays as it was written. The store knows a queue's other spellings too.
		queue, _ := resolve.Queue(ctx, driver, in.Queue.Name)
		out = append(out, failures.Inbox{Queue: queue, Consumer: in.Consumer, Records: records})
	}
	return out, errs
}

// openInbox opens the database of a consumer's inbox. If c is zero, that is the failure store's database, with its
// schema and prefix. If c lacks only the URL, it gets the store's.
func (svc *StoreService) openInbox(ctx context.Context, c StoreConfig) (Store, error) {
	c = cmp.Or(c, svc.Config.Store)
	c.URL = cmp.Or(c.URL, svc.Config.Store.URL)
	if err := c.checkExists(); err != nil {
		return nil, err
	}
	return svc.openDatabase(ctx, c)
}

// Opened returns the broker of that name. Call [StoreService.Server] first.
func (svc *StoreService) Opened(name string) (console.Broker, bool) {
	for _, b := range svc.consoleBrokers {
		if b.Name == name {
			return b, true
		}
	}
	return console.Broker{}, false
}
