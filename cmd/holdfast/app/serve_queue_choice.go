package app

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/management"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// This file decides which work queues of a broker serve watches for alarms. The list is made anew for each poll, from
// the configuration, the broker's own list, and what the store remembers. Start at [queueWatch.choose].

// maxWatchedQueues bounds the watched queues of each broker.
const maxWatchedQueues = 2000

// watchReason is why serve asks about a queue. A greater one outranks a smaller one. From usesHoldfast on, serve also
// counts the queue's hold queue.
type watchReason int

const (
	notWatched     watchReason = iota
	mayHaveService             // no service is known to consume it, so it may be abandoned
	hasService                 // a service consumes it, or has done so
	usesHoldfast               // its consumers use Holdfast
	isNamed                    // the configuration names it
)

// watchList has the watched queues, each with the strongest reason to watch it.
type watchList map[string]watchReason

func (l watchList) add(why watchReason, names ...string) {
	for _, name := range names {
		l[name] = max(l[name], why)
	}
}

// ranked returns the names, those with the strongest reason first.
func (l watchList) ranked() []string {
	return slices.SortedFunc(maps.Keys(l), func(a, b string) int { return cmp.Or(cmp.Compare(l[b], l[a]), cmp.Compare(a, b)) })
}

// choose returns the queues to watch: those that the configuration names or matches, those whose failures serve takes,
// and those whose consumers report to serve.
func (w *queueWatch) choose(ctx context.Context, view *brokerView, stored storedQueues) watchList {
	watched := watchList{}
	w.names.retryIfNeverListed()
	w.settings.resolveNames(ctx, w.Driver)
	for name, why := range w.discover(ctx, view, stored) {
		if w.shouldWatch(name) { // discover returns nothing if w.shouldWatch is nil
			watched.add(why, name)
		}
	}
	for _, name := range slices.Concat(w.drainedSources(), stored.failed) {
		w.addFailureSource(ctx, watched, name, view)
	}
	// Serve has found a parked queue of each of view.Sources, and the consumers of the others have reported to it.
	watched.add(usesHoldfast, slices.Concat(view.Sources, stored.reported)...)
	for _, name := range w.failureSources().parking {
		if watched[name] != notWatched { // a parked queue raises the reason of a watched queue, but adds no queue
			watched.add(usesHoldfast, name)
		}
	}
	for _, name := range w.Queues {
		watched.add(isNamed, w.queuesMeantBy(ctx, name)...)
	}
	maps.DeleteFunc(watched, func(name string, _ watchReason) bool { return matchesAny(w.settings.ignored, name) })
	// A queue that is paused, or can be, is watched even if it is ignored, so that people can still control it.
	watched.add(usesHoldfast, stored.controlled...)
	return watched
}

// queuesMeantBy returns the queues for a name in the configuration. A topic means its consumer groups, because only
// those have a backlog to judge.
func (w *queueWatch) queuesMeantBy(ctx context.Context, name string) []string {
	queue := w.settings.resolvedName(name)
	if groups := w.names.groupsOf(ctx, w.Driver, queue); len(groups) > 0 {
		return groups
	}
	return []string{queue}
}

// addFailureSource adds name to the list, because serve takes or has stored its failed messages. name may also be a
// topic, or something that is no work queue.
func (w *queueWatch) addFailureSource(ctx context.Context, to watchList, name string, view *brokerView) {
	if q := view.listed[name]; q != nil && !view.Facts.IsMeantToBeConsumed(q) {
		// It does not look like a work queue. But a work queue with a TTL looks like a delay queue once its consumer has
		// died. So watch it, unless it is a stream, a failure queue, or a delay queue that leads to a service.
		isStreamOrFailureQueue := q.Type == "stream" || view.Facts.RoleOf(q).Kept()
		if !isStreamOrFailureQueue && !view.leadsToService[name] {
			to.add(mayHaveService, name)
		}
		return
	}
	groups := w.names.groupsOf(ctx, w.Driver, name)
	to.add(mayHaveService, groups...) // the failures may be those of any group
	switch len(groups) {
	case 0: // it is no topic, or no group of it is known
		to.add(hasService, name)
	case 1: // the failures must be that group's
		to.add(hasService, groups...)
	}
}

// discover returns all queues of the broker that may have a service. While it cannot list them, it keeps those of
// earlier polls.
func (w *queueWatch) discover(ctx context.Context, view *brokerView, stored storedQueues) watchList {
	all := watchList{}
	if w.shouldWatch == nil {
		return all
	}
	for name, q := range view.listed {
		if q.Exclusive || !view.Facts.IsMeantToBeConsumed(q) {
			continue
		}
		hasConsumer := q.Consumers > q.Passing // other than Holdfast's own commands and serve
		// An earlier consumer is assumed only if more messages were finished than redelivered.
		hadConsumer := q.Totals.Finished() > q.Totals.Redelivered
		if hasConsumer || hadConsumer {
			all.add(hasService, name)
		} else {
			all.add(mayHaveService, name)
		}
	}
	all.add(mayHaveService, w.names.current(ctx, w.Driver)...)
	sources := w.failureSources()
	if w.Driver.Tools().QueueNames != nil { // as on SQS, whose list includes dead-letter queues
		for _, name := range sources.deadLetterQueues {
			delete(all, name)
		}
	}
	all.add(usesHoldfast, sources.parking...)
	// This is not RabbitMQ, and the driver has no list either. So work queues show only by their failure queues.
	if view.VHost == "" && !w.names.listable {
		all.add(mayHaveService, sources.deadLettering...)
	}
	all.add(mayHaveService, w.stillTracked(view, stored.tracked)...)
	for _, name := range stored.expected {
		if view.listed[name] == nil { // if it has vanished, the watch must notice that
			all.add(mayHaveService, name)
		}
	}
	return all
}

// stillTracked returns the queues of earlier polls that stay watched. While the list is incomplete, all of them stay.
// Otherwise a queue stays if RabbitMQ still lists it, unless it has turned out to be a failure queue or a delay queue.
func (w *queueWatch) stillTracked(view *brokerView, tracked []string) []string {
	if w.whyListIsIncomplete(view) != nil {
		return tracked
	}
	return slices.DeleteFunc(slices.Clone(tracked), func(name string) bool {
		q := view.listed[name]
		return q == nil || view.isFailureQueue(q) || view.leadsToService[name]
	})
}

// isFailureQueue reports whether q is a failure queue. It follows the doctor, unless only an ambiguous name suggests
// that: a work queue such as payment.failed looks like a dead-letter queue once its consumer has died.
func (v *brokerView) isFailureQueue(q *management.Queue) bool {
	role := v.Facts.RoleOf(q)
	exists := func(name string) bool { return v.listed[name] != nil }
	onlyByName := role == doctor.RoleDead && !queuename.Conventional(q.Name, exists) && len(v.Facts.DeadLetterSources(v.VHost, q.Name)) == 0
	return role.Kept() && !onlyByName
}

var errNoQueueList = errors.New("this broker does not list them: name them under queues, or let their consumers report")

// whyListIsIncomplete says why the list of the broker's queues may be incomplete, or returns nil.
func (w *queueWatch) whyListIsIncomplete(view *brokerView) error {
	switch {
	case w.names.listable:
		return w.names.err
	case view.VHost == "": // not RabbitMQ, whose management API has a list
		return errNoQueueList
	case view.Facts == nil && view.Err == nil:
		return errNotScanned
	case view.Err != nil || view.Facts.RabbitMQ == nil:
		return errors.New("RabbitMQ's management API does not answer: check --management")
	}
	return nil
}

// deadLetterSources returns the work queues whose dead letters serve takes. The finder knows most of them. But on
// RabbitMQ, it misses an empty dead-letter queue that serve consumes, so the routes in the doctor's facts are added.
func (b *siteBroker) deadLetterSources() []string {
	found, look := b.finder.current(), b.consoleLook()
	all := slices.Clone(found.deadLetterSources)
	if look.Facts != nil && look.Facts.RabbitMQ != nil {
		for _, name := range slices.Concat(b.finder.named, found.matchedNames()) {
			all = append(all, look.Facts.DeadLetterSources(look.VHost, name)...)
		}
	}
	return all
}

// storedQueues is what serve's database knows about one broker's queues.
type storedQueues struct {
	failed     []string // the store has failed messages of them
	controlled []string // they are paused, or can be because their consumers report to serve now
	tracked    []string // the work queues that have a state from earlier polls
	reported   []string // their consumers have reported at some time

	expected                  []string // they would be missed if they vanished
	unwell                    []string // they may raise an alarm
	deadLetterQueuesWithState []string // dead-letter queues that have a state of their own
}

// storedOn picks the queues of one broker out of what the database knows.
func storedOn(brokerName string, directory queuestate.Directory, failed []incident.Source) (stored storedQueues) {
	for _, source := range failed {
		if source.Broker == brokerName {
			stored.failed = append(stored.failed, source.Queue)
		}
	}
	for source, entry := range directory.Queues {
		if source.Broker != brokerName {
			continue
		}
		if entry.KeepsDeadLetters {
			stored.deadLetterQueuesWithState = append(stored.deadLetterQueuesWithState, source.Queue)
			continue
		}
		stored.tracked = append(stored.tracked, source.Queue)
		if entry.Expected {
			stored.expected = append(stored.expected, source.Queue)
		}
		if entry.Unwell {
			stored.unwell = append(stored.unwell, source.Queue)
		}
		if entry.HasReported {
			stored.reported = append(stored.reported, source.Queue)
		}
		if entry.Replicas > 0 || entry.Paused() { // Replicas are the consumers' processes that report now
			stored.controlled = append(stored.controlled, source.Queue)
		}
	}
	return stored
}

// queueNameCache caches the list of a broker's queues for a minute, if its driver can list them.
type queueNameCache struct {
	listable bool // the driver can list; set by the first call of current
	queues   []string
	err      error     // of the last try
	at       time.Time // of the last try
}

// current returns the queues, or nil if the driver cannot list them. After an error it keeps the old list, unless the
// incomplete new one is longer.
func (c *queueNameCache) current(ctx context.Context, driver broker.Driver) []string {
	tools := driver.Tools()
	list := tools.Sources
	if list == nil {
		list = tools.QueueNames
	}
	if list == nil {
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
		c.queues = slices.DeleteFunc(found, isNamedForDeadLetters)
	}
	return c.queues
}

// retryIfNeverListed lets the next call of current ask the broker at once, if the last try has failed and no older list
// exists.
func (c *queueNameCache) retryIfNeverListed() {
	if c.err != nil && len(c.queues) == 0 {
		c.at = time.Time{}
	}
}

// groupsOf returns the queues TOPIC/GROUP of a topic. It returns nil if the broker has no topics, or the name already
// has a group.
func (c *queueNameCache) groupsOf(ctx context.Context, driver broker.Driver, topic string) []string {
	if !resolve.HasTopics(driver) || strings.Contains(topic, "/") {
		return nil
	}
	return resolve.GroupsAmong(c.current(ctx, driver), topic)
}

// isNamedForDeadLetters reports whether a queue, or the topic of a TOPIC/GROUP, is named as a dead-letter queue. Its
// consumer is then a job that redrives dead letters now and then, which must not be taken for a service that has
// stopped.
func isNamedForDeadLetters(queue string) bool {
	topic, _, _ := strings.Cut(queue, "/")
	return queuename.Unmistakable(topic)
}

// watchCoverage says which queues the last poll of a [queueWatch] has covered.
type watchCoverage struct {
	examined []string // the watched queues that are known to exist, which the doctor should examine
	deleted  []string // those that are known to be gone
	gaps     []string // sentences for people about what is not watched
}

func (w *queueWatch) lastCoverage() *watchCoverage { return cmp.Or(w.latest.Load(), &watchCoverage{}) }

// noteCoverage records which queues the doctor should examine, and what serve cannot watch. It logs a warning when
// there are more such gaps than before. ranked has all queues that were chosen, also those beyond maxWatchedQueues.
func (w *queueWatch) noteCoverage(ranked []string, view *brokerView) {
	coverage := &watchCoverage{examined: slices.DeleteFunc(slices.Clone(ranked), func(name string) bool { return !w.answers[name].exists })}
	coverage.deleted = slices.DeleteFunc(slices.Clone(ranked), func(name string) bool { return w.answers[name].exists || w.answers[name].at.IsZero() })
	if n := len(ranked) - maxWatchedQueues; n > 0 {
		coverage.gaps = append(coverage.gaps, fmt.Sprintf("Serve watches at most %d queues of %s. It leaves out %d, such as %.100q: list some under ignore", maxWatchedQueues, w.Name, n, ranked[maxWatchedQueues]))
	}
	// RabbitMQ, which has a VHost, needs no such limit: the doctor gets all queues from the management API at once.
	if n := len(coverage.examined); n > maxAskedQueues && view.VHost == "" {
		coverage.examined = coverage.examined[:maxAskedQueues]
		coverage.gaps = append(coverage.gaps, fmt.Sprintf("The doctor examines only %d of the %d watched queues of %s", maxAskedQueues, n, w.Name))
	}
	if err := w.whyListIsIncomplete(view); err != nil && w.shouldReportIncompleteList(err) {
		coverage.gaps = append(coverage.gaps, fmt.Sprintf("Some queues of %s may not be watched: %v", w.Name, err))
	}
	if uncounted := slices.Sorted(maps.Keys(w.lastScan().uncountedSince)); len(uncounted) > 0 {
		coverage.gaps = append(coverage.gaps, fmt.Sprintf("Serve cannot count the dead letters in %.100q on %s, so new ones raise no alarm", uncounted[0], w.Name))
	}
	if len(coverage.gaps) > len(w.lastCoverage().gaps) {
		w.logger.Warn("holdfast: " + strings.Join(coverage.gaps, ". "))
	}
	w.latest.Store(coverage)
}

// shouldReportIncompleteList reports whether people should be told that the list of queues is incomplete, for the
// reason err.
func (w *queueWatch) shouldReportIncompleteList(err error) bool {
	switch {
	case w.shouldWatch == nil: // the watch needs no list
		return false
	case errors.Is(err, errNotScanned): // serve has only just started
		return false
	case errors.Is(err, errNoQueueList): // this broker never has a list
		return w.onlyWatches
	}
	return true
}
