package app

import (
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/console"
	"github.com/holdfast-mq/holdfast/internal/driver/flow"
	"github.com/holdfast-mq/holdfast/internal/driver/management"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queuerole"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/topology"
)

// maxTotalsAge is how old the doctor's snapshot may be for its counters to be used. Older counters would hide a
// consumer that has hung since.
const maxTotalsAge = 90 * time.Second

// brokerView is the doctor's last poll of a broker, indexed for the watch. On RabbitMQ, that poll lists the queues with
// their counters, which saves the watch most of its requests. On other brokers the maps are empty. All are keyed by the
// queue's name.
type brokerView struct {
	console.Look
	listed map[string]*management.Queue

	// totals has each queue's counters, including what its delay and hold queues show of its failures. It is empty if
	// the poll is older than maxTotalsAge.
	totals map[string]*flow.Sample

	// delayQueues has the queues in which each one's retries wait.
	delayQueues map[string][]string

	// leadsToService has the delay queues of other libraries, whose messages expire into a work queue.
	leadsToService map[string]bool

	// withDelayedTasks has the queues whose library, such as Celery, keeps a task unacknowledged until it is due.
	withDelayedTasks map[string]bool
}

func newBrokerView(look console.Look) *brokerView {
	v := &brokerView{Look: look, listed: listedQueues(look), delayQueues: map[string][]string{}, leadsToService: map[string]bool{}}
	if len(v.listed) == 0 {
		return v
	}
	v.withDelayedTasks = queuerole.WithDelayedTasks(look.Facts.RabbitMQ, look.VHost)
	if time.Since(look.Facts.RabbitMQ.AskedAt) <= maxTotalsAge {
		v.totals = look.Facts.Samples(look.VHost)
	}
	for name, q := range v.listed {
		if source := look.Facts.ReturnsTo(q); v.listed[source] != nil && look.Facts.RoleOf(q) == doctor.RoleRung {
			v.delayQueues[source] = append(v.delayQueues[source], name)
		}
	}
	for name, delay := range look.Facts.DelayQueues(look.VHost) {
		v.leadsToService[name] = true
		if delay.HasRetries() {
			v.delayQueues[delay.Source] = append(v.delayQueues[delay.Source], name)
		}
	}
	return v
}

// listedQueues returns what RabbitMQ's management API has last said, by queue.
func listedQueues(look console.Look) map[string]*management.Queue {
	if look.Facts == nil {
		return nil
	}
	return doctor.QueuesIn(look.Facts.RabbitMQ, look.VHost)
}

// fillInNumbers fills in the numbers of q that RabbitMQ's management API has given, if they can be trusted.
func (v *brokerView) fillInNumbers(q *incident.Queue) {
	listed := v.listed[q.Queue]
	if listed == nil {
		return
	}
	q.DelayQueues = v.delayQueues[q.Queue]
	if listed.State != "running" && listed.State != "idle" {
		return
	}
	q.Totals = v.totals[q.Queue]
	if q.Totals != nil {
		q.TotalsAge = time.Since(v.Facts.RabbitMQ.AskedAt)
	}
	// A Brief queue has no statistics, so its consumers are known only if the snapshot lists the clients.
	countsConsumers := !listed.Brief || v.Facts.RabbitMQ.ListsClients()
	isRecentAndComplete := q.Totals != nil && countsConsumers
	// The driver is not asked about a queue that expires (see askAboutWorkQueue), so there these numbers must do.
	isUsable := isRecentAndComplete || expires(listed)
	if v.Err == nil && isUsable {
		q.Ready = listed.Ready
		if countsConsumers {
			q.Consumers = listed.Consumers
		}
	}
}

// lacks reports whether RabbitMQ's management API has answered, and does not list queue.
func (v *brokerView) lacks(queue string) bool {
	return v.Err == nil && len(v.listed) > 0 && v.listed[queue] == nil
}

// expires reports whether RabbitMQ deletes q once it has been unused for some time.
func expires(q *management.Queue) bool {
	_, has := q.InForce().Number(topology.ArgExpires)
	return has
}

// addDeadLetters lists the failure queues that serve leaves on the broker, with their counts, so that new dead letters
// can raise an alarm. Each is attributed to its owner, the watched queue whose failures it gets.
//
// If a failure queue has no single owner and serve only watches, it gets a state of its own. The second result is
// watched with an entry appended for each such queue. addDeadLetters also sets HasOtherGroups and Unrouted on the
// watched queues.
func (w *queueWatch) addDeadLetters(watched []incident.Queue, stored storedQueues) (incident.Listing, []incident.Queue) {
	found := w.lastScan()
	listing := incident.Listing{Broker: w.Name, Complete: found.err == nil, OnlyWatched: w.onlyWatches, Sources: map[string][]string{}}
	listing.Refused = w.Look().Refused // the queues that serve does not drain, because it has met live work there
	byTopic := watchedByTopic(watched)
	for i, q := range watched {
		watched[i].HasOtherGroups = hasOtherGroups(q.Queue, byTopic)
		watched[i].Unrouted = found.unroutedRetriesOf(q.Queue)
	}
	for _, q := range found.left {
		count, counted := found.counts[q.Name]
		source := onlySource(q)
		isWatched := slices.Contains(byTopic[q.Name], q.Name) // q itself is watched, as if it were a work queue
		hasOwnState := isWatched && w.onlyWatches
		if !counted || hasOwnState || w.ignoresAny(q.Name, source) {
			continue
		}
		owners := ownersOf(q, byTopic)
		switch {
		case len(owners) == 1:
			source = owners[0]
		case w.onlyWatches: // it has no single owner, and so gets a state of its own
			source = q.Name
			listing.Sources[q.Name] = owners
			watched = append(watched, w.entryForDeadLetterQueue(q.Name, 0))
		}
		listing.Untaken = append(listing.Untaken, incident.FailureQueue{Queue: q.Name, Source: source, Messages: count, MayBeLive: q.Doubtful()})
		if q.Full {
			listing.Full = append(listing.Full, q.Name)
		}
	}
	// A dead-letter queue with a state of its own keeps that state while it cannot be counted.
	for _, name := range stored.deadLetterQueuesWithState {
		_, counted := found.counts[name]
		mayStillExist := !counted && !listing.Complete
		if mayStillExist && w.onlyWatches && byTopic[name] == nil {
			watched = append(watched, w.entryForDeadLetterQueue(name, incident.Unknown))
		}
	}
	return listing, watched
}

func (w *queueWatch) ignoresAny(names ...string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return matchesAny(w.settings.ignored, name) })
}

// hasOtherGroups reports whether queue is a TOPIC/GROUP whose topic has another watched group.
func hasOtherGroups(queue string, byTopic map[string][]string) bool {
	topic, _, isGroup := strings.Cut(queue, "/")
	return isGroup && slices.ContainsFunc(byTopic[topic], func(other string) bool { return other != queue && other != topic })
}

// entryForDeadLetterQueue returns the entry by which a dead-letter queue is watched under its own name. ready is 0, or
// [incident.Unknown] if the queue could not be counted. Its messages are reported as dead letters, not as a backlog.
func (w *queueWatch) entryForDeadLetterQueue(name string, ready int64) incident.Queue {
	return incident.Queue{
		Source: incident.Source{Broker: w.Name, Queue: name}, Ready: ready, Consumers: incident.Unknown, KeepsDeadLetters: true,
		HeldFailed: &queues.FailedCount{},
	}
}

// watchedByTopic indexes the watched queues by their names. A queue TOPIC/GROUP is also listed under its topic, because
// the source of a failure queue may be known only as a topic.
func watchedByTopic(watched []incident.Queue) map[string][]string {
	byTopic := map[string][]string{}
	for _, q := range watched {
		byTopic[q.Queue] = append(byTopic[q.Queue], q.Queue)
		if topic, _, hasGroup := strings.Cut(q.Queue, "/"); hasGroup {
			byTopic[topic] = append(byTopic[topic], q.Queue)
		}
	}
	return byTopic
}

// ownersOf returns the watched queues whose failures may go to q.
func ownersOf(q queues.FailureQueue, byTopic map[string][]string) (owners []string) {
	sources := q.Sources
	if len(sources) == 0 {
		sources = []string{queuename.Source(q.Name)}
	}
	for _, source := range sources {
		owners = append(owners, byTopic[source]...)
	}
	return slices.Compact(slices.Sorted(slices.Values(owners)))
}
