package app

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/doctor"
	"github.com/holdfast-mq/holdfast/doctor/management"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
	"github.com/holdfast-mq/holdfast/internal/queues"
)

// maxWatchedQueues holds for each broker.
const maxWatchedQueues = 2000

// watchReason is why serve asks about a queue. A greater one outranks a smaller one.
type watchReason int

const (
	mayHaveService watchReason = iota + 1 // so it counts only once it has had a consumer
	hasService
	usesHoldfast // from here on, it may have a hold
	isNamed
)

// watchList is the one list of queues for states and doctor.
type watchList map[string]watchReason

func (l watchList) add(why watchReason, names ...string) {
	for _, name := range names {
		l[name] = max(l[name], why)
	}
}

// ranked begins with the queues that matter most.
func (l watchList) ranked() []string {
	return slices.SortedFunc(maps.Keys(l), func(a, b string) int { return cmp.Or(cmp.Compare(l[b], l[a]), cmp.Compare(a, b)) })
}

// failureSources are the queues that have a parked or a dead-letter queue.
type failureSources struct {
	parking, deadLettering []string
	deadLetterQueues       []string
	byDeadLetterQueue      map[string][]string
}

func (s *failureSources) addSourcesOf(q queues.FailureQueue, names Broker) {
	if q.Role == queues.RoleDead {
		s.deadLettering = append(s.deadLettering, q.Sources...)
		if s.byDeadLetterQueue == nil {
			s.byDeadLetterQueue = map[string][]string{}
		}
		s.byDeadLetterQueue[q.Name] = q.Sources
		if !q.Doubtful() {
			s.deadLetterQueues = append(s.deadLetterQueues, q.Name)
		}
	} else if source := queues.ParkedSource(names, q.Name); source != "" {
		s.parking = append(s.parking, source)
	} else if q.Role == queues.RoleParked {
		s.parking = append(s.parking, q.Sources...)
	}
}

// storedQueues is what the store knows of one broker's queues.
type storedQueues struct {
	failed  []string // their failures have reached it
	steered []string // they report, or are paused
	tracked []string

	reported []string // they have reported at some time

	// These are as in [queuestate.Track].
	expected, unwell, keepDeadLetters []string
}

// choose returns the queues that the file names or matches, those that report, and the sources of what serve takes.
func (w *queueWatch) choose(ctx context.Context, view *brokerView, stored storedQueues) watchList {
	watched := watchList{}
	w.names.forgetFailure()
	w.settings.resolveNames(ctx, w.Driver)
	for name, why := range w.discover(ctx, view, stored) {
		if w.matches(name) {
			watched.add(why, name)
		}
	}
	for _, name := range slices.Concat(w.drainedSources(), stored.failed) {
		w.addFailureSource(ctx, watched, name, view)
	}
	watched.add(usesHoldfast, slices.Concat(view.Sources, stored.reported)...)
	for _, name := range w.failureSources().parking {
		if watched[name] != 0 { // however it came to be watched
			watched.add(usesHoldfast, name)
		}
	}
	for _, name := range w.Queues {
		watched.add(isNamed, w.queuesMeantBy(ctx, name)...)
	}
	maps.DeleteFunc(watched, func(name string, _ watchReason) bool { return matchesAny(w.settings.ignored, name) })
	watched.add(usesHoldfast, stored.steered...)
	return watched
}

// queuesMeantBy takes a topic in the file for its groups, because only those have a state.
func (w *queueWatch) queuesMeantBy(ctx context.Context, name string) []string {
	queue := w.settings.resolvedName(name)
	if groups := w.names.groupsOf(ctx, w.Driver, queue); len(groups) > 0 {
		return groups
	}
	return []string{queue}
}

func (w *queueWatch) addFailureSource(ctx context.Context, to watchList, name string, view *brokerView) {
	if q := view.listed[name]; q != nil && !isConsumed(view.Facts, q) {
		if q.Type != "stream" && !view.Facts.RoleOf(q).Kept() && !view.leadsToService[name] {
			to.add(mayHaveService, name)
		}
		return
	}
	groups := w.names.groupsOf(ctx, w.Driver, name)
	to.add(mayHaveService, groups...)
	switch len(groups) {
	case 0:
		to.add(hasService, name)
	case 1:
		to.add(hasService, groups...)
	}
}

// discover returns all queues of the broker that may have a service. While it cannot list them, it keeps those that it had.
func (w *queueWatch) discover(ctx context.Context, view *brokerView, stored storedQueues) watchList {
	all := watchList{}
	if w.matches == nil {
		return all
	}
	for name, q := range view.listed {
		switch {
		case q.Exclusive, !isConsumed(view.Facts, q):
		case q.Consumers > q.Passing, q.Totals.Finished() > q.Totals.Redelivered:
			all.add(hasService, name)
		default:
			all.add(mayHaveService, name)
		}
	}
	all.add(mayHaveService, w.names.current(ctx, w.Driver)...)
	sources := w.failureSources()
	if _, listsAll := w.Driver.(optional.QueueLister); listsAll {
		for _, name := range sources.deadLetterQueues {
			delete(all, name)
		}
	}
	all.add(usesHoldfast, sources.parking...)
	if view.VHost == "" && !w.names.listable {
		all.add(mayHaveService, sources.deadLettering...)
	}
	all.add(mayHaveService, w.stillTracked(view, stored.tracked)...)
	for _, name := range stored.expected {
		if view.listed[name] == nil { // it may have vanished
			all.add(mayHaveService, name)
		}
	}
	return all
}

func (w *queueWatch) stillTracked(view *brokerView, tracked []string) []string {
	if w.whyUnlisted(view) != nil {
		return tracked
	}
	return slices.DeleteFunc(slices.Clone(tracked), func(name string) bool {
		q := view.listed[name]
		return q == nil || view.keepsFailures(q) || view.leadsToService[name]
	})
}

// keepsFailures is false for a work queue such as payment.failed, which looks like dead letters once its consumer has died.
func (v *brokerView) keepsFailures(q *management.Queue) bool {
	role := v.Facts.RoleOf(q)
	exists := func(name string) bool { return v.listed[name] != nil }
	onlyByName := role == doctor.RoleDead && !queuename.Conventional(q.Name, exists) && len(v.Facts.DeadLetterSources(v.VHost, q.Name)) == 0
	return role.Kept() && !onlyByName
}

var errNoQueueList = errors.New("this broker does not list them: name them under queues, or let their consumers report")

// whyUnlisted says why queues that match may be missing.
func (w *queueWatch) whyUnlisted(view *brokerView) error {
	switch {
	case w.names.listable:
		return w.names.err
	case view.VHost == "":
		return errNoQueueList
	case view.Facts == nil && view.Err == nil:
		return errNotScanned
	case view.Err != nil || view.Facts.RabbitMQ == nil:
		return errors.New("RabbitMQ's management API does not answer: check --management")
	}
	return nil
}

// queueNameCache has the queues of a broker whose driver lists them.
type queueNameCache struct {
	listable bool
	queues   []string
	err      error
	at       time.Time
}

func (c *queueNameCache) current(ctx context.Context, driver any) []string {
	var list func(context.Context) ([]string, error)
	switch lister := driver.(type) {
	case optional.SourceLister:
		list = lister.Sources
	case optional.QueueLister:
		list = lister.QueueNames
	default:
		return nil
	}
	c.listable = true
	if time.Since(c.at) < time.Minute {
		return c.queues
	}
	ctx, cancel := context.WithTimeout(ctx, queueWatchTimeout/2)
	defer cancel()
	found, err := list(ctx)
	c.at = time.Now()
	c.err = err
	if err == nil || len(found) > len(c.queues) {
		c.queues = slices.DeleteFunc(found, readsFailures)
	}
	return c.queues
}

// forgetFailure lets a new look try again, if there has never been a list.
func (c *queueNameCache) forgetFailure() {
	if c.err != nil && len(c.queues) == 0 {
		c.at = time.Time{}
	}
}

// readsFailures is true for a redrive job, which is no service that has stopped.
func readsFailures(queue string) bool {
	topic, _, _ := strings.Cut(queue, "/")
	return queuename.Unmistakable(topic)
}

// groupsOf is for a broker on which queues are named TOPIC/GROUP.
func (c *queueNameCache) groupsOf(ctx context.Context, driver any, topic string) []string {
	if !resolve.HasTopics(driver) || strings.Contains(topic, "/") {
		return nil
	}
	return resolve.GroupsAmong(c.current(ctx, driver), topic)
}

// isConsumed is false for a queue whose messages seem meant to lie there. A work queue with a TTL looks like a delay
// queue once its consumer has died.
func isConsumed(facts *doctor.Facts, q *management.Queue) bool {
	role := facts.RoleOf(q)
	return q.Type != "stream" && (role == doctor.RoleSource || role == doctor.RoleFetched || role == doctor.RoleLatest)
}

// deadLetterSources also asks the doctor's facts, because RabbitMQ's list leaves out an empty queue that serve consumes.
func (b *siteBroker) deadLetterSources() []string {
	found, look := b.finder.current(), b.consoleLook()
	all := slices.Clone(found.deadLetterSources)
	if look.Facts != nil && look.Facts.RabbitMQ != nil {
		for _, name := range slices.Concat(b.finder.named, found.names()) {
			all = append(all, look.Facts.DeadLetterSources(look.VHost, name)...)
		}
	}
	return all
}
