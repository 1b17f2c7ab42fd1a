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

	// brokerReadLifetime keeps an open page from browsing delay queues at each update, which delays retries on RabbitMQ.
	brokerReadLifetime = time.Minute

	// emptyReadLifetime is short, because the first failures may be on their way to a delay queue.
	emptyReadLifetime = 5 * time.Second
)

// addIncidents picks the queue's own from the list.
func (page *queuePage) addIncidents(all []incident.Incident) {
	for _, in := range all {
		switch {
		case in.OfGroup(), !slices.Contains(in.Sources, page.Source):
		case in.OfConsumer():
			page.Evidence = slices.Clone(in.Evidence)
		default:
			page.Incidents = append(page.Incidents, in)
		}
	}
	page.Evidence = slices.DeleteFunc(page.Evidence, func(text string) bool {
		return slices.ContainsFunc(page.Incidents, func(in incident.Incident) bool { return in.Text == text })
	})
}

// lacksErrorText is true if messages fail, and only those on the broker may say why.
func (page *queuePage) lacksErrorText() bool {
	hasCard := func(c queuestate.Cause) bool {
		return slices.ContainsFunc(page.Errors.Cards, func(card errorCard) bool { return card.ID == c.Group })
	}
	unexplained := slices.ContainsFunc(page.Causes, func(c queuestate.Cause) bool { return c.Title == "" && !hasCard(c) })
	fails := page.State == queuestate.Failing && !page.NewDeadLetters || page.Retrying > 0 || page.Held > 0
	return !page.State.Well() && (unexplained || fails && len(page.Errors.Cards) == 0)
}

// retryingMessages is what a search has found of one queue. It has no payloads, so it is the same for every role.
type retryingMessages struct {
	*returning.Matches
	At    time.Time
	rules string // by which its errors were masked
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

type retryingCache struct {
	mu      sync.Mutex
	byQueue map[incident.Source]*retryingMessages
}

func (c *retryingCache) get(in incident.Source, rules string) *retryingMessages {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.byQueue, func(_ incident.Source, r *retryingMessages) bool {
		age := time.Since(r.At)
		return r.rules != rules || age > brokerReadLifetime || r.Searched == 0 && age > emptyReadLifetime
	})
	return c.byQueue[in]
}

func (c *retryingCache) put(in incident.Source, r *retryingMessages) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byQueue == nil {
		c.byQueue = map[incident.Source]*retryingMessages{}
	}
	c.byQueue[in] = r
}

// findRetrying needs a queue that the person may see.
func findRetrying(rc *requestContext, in incident.Source, policy *failures.Policy) *retryingMessages {
	rules := maskingRules(policy)
	if found := rc.retrying.get(in, rules); found != nil {
		return found
	}
	i := slices.IndexFunc(rc.Brokers, func(b Broker) bool { return b.Name == in.Broker })
	if i < 0 || rc.isTemporary() {
		return &retryingMessages{Matches: returning.Unsearched("this console does not read them")}
	}
	b := &rc.Brokers[i]
	source := returning.Source{Broker: in.Broker, Queue: in.Queue, Driver: b.Driver, Listed: b.listedQueues(), Counted: b.countedByQueue()}
	found := &retryingMessages{Matches: returning.Search(rc.ctx, filterOfQueue(in), policy, []returning.Source{source}), At: time.Now(), rules: rules}
	if rc.ctx.Err() == nil {
		rc.retrying.put(in, found)
	}
	return found
}

// loadPauses takes those that have ended from the audit log, since a control forgets when they began.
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
