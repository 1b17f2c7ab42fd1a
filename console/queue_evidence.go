package console

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/incident"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/operations/returning"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

const (
	maxRetryingErrors = 3

	// brokerReadLifetime is how long the result of reading messages on a broker is reused. Otherwise an open page would
	// read them at each update. For delay queues, that delays the retries on RabbitMQ.
	brokerReadLifetime = time.Minute

	// emptyReadLifetime is shorter, because the first failures may still be on their way to the queue that was read.
	emptyReadLifetime = 5 * time.Second
)

// addIncidents picks this queue's incidents from all. The incident that is the queue's state gives only its evidence,
// since the page shows the state anyway.
func (page *queuePage) addIncidents(all []incident.Incident) {
	for _, inc := range all {
		switch {
		case inc.OfGroup(), !slices.Contains(inc.Sources, page.Source):
		case inc.OfConsumer():
			page.Evidence = slices.Clone(inc.Evidence)
		default:
			page.Incidents = append(page.Incidents, inc)
		}
	}
	page.Evidence = slices.DeleteFunc(page.Evidence, func(text string) bool {
		return slices.ContainsFunc(page.Incidents, func(inc incident.Incident) bool { return inc.Text == text })
	})
}

// lacksErrorText reports whether messages fail, and the page has no text for their error. Only the retrying messages on
// the broker can then say why.
func (page *queuePage) lacksErrorText() bool {
	hasCard := func(c queuestate.Cause) bool {
		return slices.ContainsFunc(page.Errors.Cards, func(card errorCard) bool { return card.ID == c.Group })
	}
	unexplained := slices.ContainsFunc(page.Causes, func(c queuestate.Cause) bool { return c.Title == "" && !hasCard(c) })
	fails := page.State == queuestate.Failing && !page.NewDeadLetters || page.Retrying > 0 || page.Held > 0
	return !page.State.Well() && (unexplained || fails && len(page.Errors.Cards) == 0)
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
		return r.rules != rules || age > brokerReadLifetime || r.Searched == 0 && age > emptyReadLifetime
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
	toSearch := returning.Source{Broker: queue.Broker, Queue: queue.Queue, Driver: b.Driver, Listed: b.listedQueues(), Counted: b.countedByQueue()}
	found := &retryingMessages{Matches: returning.Search(rc.ctx, filterOfQueue(queue), policy, []returning.Source{toSearch}), At: time.Now(), rules: rules}
	if rc.ctx.Err() == nil { // do not cache a search that was cut short
		rc.retrying.put(queue, found)
	}
	return found
}

// loadPauses returns the times at which the queue was paused, for the chart. Its controls only know when a pause began
// while it lasts, so earlier pauses come from the audit log.
func loadPauses(rc *requestContext, s *queuestate.Status, shown timeSpan) (all []timeSpan, err error) {
	if s.Control.Paused() {
		all = append(all, timeSpan{s.Control.PausedAt, shown.to})
	}
	if !s.Control.ResumedAt.After(shown.from) {
		return all, nil
	}
	events, err := rc.scopedStore.Audit(rc.ctx, failures.AuditFilter{Since: shown.from.AddDate(0, 0, -7)}, failures.Paging{Size: maxPageSize})
	var began time.Time
	for _, e := range slices.Backward(events.Items) {
		switch {
		case e.Queue != s.Queue || e.Broker != s.Broker:
		case e.Action == "queue paused" && began.IsZero():
			began = e.At
		case e.Action == "queue resumed" && !began.IsZero():
			all = append(all, timeSpan{began, e.At})
			began = time.Time{}
		}
	}
	return all, err
}
