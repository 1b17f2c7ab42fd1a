package failures

import (
	"time"

	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// A source queue raises an alarm when it gets new dead letters. Package queuestate notices that from counts, and this
// section gathers them for each poll: from the store, and from the dead-letter queues that stay on the broker.

// deadLetterCounts has the numbers of failed messages of all source queues, at one poll.
type deadLetterCounts struct {
	takes    bool                                        // the store takes failed messages
	stored   map[incident.Source]incident.LetterCount    // the store's messages, by source queue
	listed   map[incident.Source][]incident.FailureQueue // by source queue, its dead-letter queues on the broker
	complete map[string]bool                             // by broker: whether listed has all of those
	followed map[incident.Source]bool                    // the dead-letter queues that an earlier poll has counted
	full     map[incident.Source]bool                    // the dead-letter queues that are at their length limit
}

func countDeadLetters(t *tx, all sourceRecords, listings []incident.Listing) *deadLetterCounts {
	c := &deadLetterCounts{
		takes:  t.takesMessages() && !t.mirrored(),
		listed: map[incident.Source][]incident.FailureQueue{}, complete: map[string]bool{}, followed: map[incident.Source]bool{},
		full: map[incident.Source]bool{},
	}
	if c.takes {
		c.stored = countStored(t, all)
	}
	for _, listing := range listings {
		c.complete[listing.Broker] = listing.Complete
		for _, name := range listing.Full {
			c.full[incident.Source{Broker: listing.Broker, Queue: name}] = true
		}
		for _, q := range listing.Untaken { // the dead-letter queues that the store does not drain
			owner := incident.Source{Broker: listing.Broker, Queue: q.Source}
			c.listed[owner] = append(c.listed[owner], q)
		}
	}
	for source, q := range all {
		for _, place := range q.Track.DeadLetterQueues() {
			c.followed[incident.Source{Broker: source.Broker, Queue: place}] = true
		}
	}
	return c
}

// of returns the counts for one source queue. isNew says that this queue has just appeared.
//
// Many libraries create a dead-letter queue with its first message. So one that was missing from an earlier, complete
// list is flagged as new, as is that of a new source queue.
func (c *deadLetterCounts) of(q *queuestate.Queue, isNew bool) incident.DeadLetters {
	letters := incident.DeadLetters{Complete: c.complete[q.Broker]}
	if c.takes {
		letters.Counts = append(letters.Counts, c.stored[q.Source])
	}
	for _, place := range c.listed[q.Source] {
		deadLetterQueue := incident.Source{Broker: q.Broker, Queue: place.Queue}
		wasMissing := (isNew || q.Track.HasListedDeadLetters()) && !c.followed[deadLetterQueue]
		letters.Counts = append(letters.Counts, incident.LetterCount{
			Place: place.Queue, Messages: place.Messages, Waiting: place.Messages, IsNew: wasMissing, IsFull: c.full[deadLetterQueue], MayBeLive: place.MayBeLive,
		})
	}
	return letters
}

// countStored counts each source queue's messages in the store. It includes all states, so that only a new failure
// raises a count. A rise should cause no alarm if the queue has no recent failure, or if the group of its last one is
// muted. The flag NoNews says so.
func countStored(t *tx, all sourceRecords) map[incident.Source]incident.LetterCount {
	counts := map[incident.Source]incident.LetterCount{}
	var source incident.Source
	var c incident.LetterCount
	t.Each(`SELECT p.broker, b.queue, CAST(sum(t.n) AS bigint), CAST(sum(CASE WHEN t.state = 'waiting' THEN t.n ELSE 0 END) AS bigint)
		FROM {tallies} t JOIN {bins} b ON b.id = t.bin JOIN {places} p ON p.id = b.place WHERE t.n <> 0 GROUP BY p.broker, b.queue`,
		nil, sqlArgs{&source.Broker, &source.Queue, &c.Messages, &c.Waiting}, func() { counts[source] = c })
	var withNewFailures []incident.Source
	for source, c := range counts {
		if q := all[source]; q != nil && c.Messages > q.Track.StoredDeadLetters() {
			withNewFailures = append(withNewFailures, source)
		}
	}
	if len(withNewFailures) == 0 {
		return counts
	}
	latest := latestGroups(t)
	muted := mutedGroups(t, latest, withNewFailures)
	for _, source := range withNewFailures {
		c := counts[source]
		c.NoNews = latest[source] == "" || muted[source]
		counts[source] = c
	}
	return counts
}

// recentFailure is how long a failure counts as recent. That outlasts a restart of the server. A message that has
// failed earlier is no new failure, even if it only reaches the store now.
const recentFailure = time.Hour

// latestGroups returns the group of each queue's last failure, if that is recent.
func latestGroups(t *tx) map[incident.Source]string {
	latest := map[incident.Source]string{}
	var source incident.Source
	var group string
	t.Each(`SELECT p.broker, b.queue, g.root FROM {bins} b JOIN {places} p ON p.id = b.place JOIN {groups} g ON g.id = b.group_id
		WHERE b.last_at > $1 ORDER BY b.last_at`, sqlArgs{microsOf(t.Now.Add(-recentFailure))}, sqlArgs{&source.Broker, &source.Queue, &group}, func() { latest[source] = group })
	return latest
}

// mutedGroups reports, for some source queues, whether the latest group of each is muted. It asks as the team of each
// queue, since a team mutes only its own share of a group.
func mutedGroups(t *tx, latest map[incident.Source]string, sources []incident.Source) map[incident.Source]bool {
	muted := map[incident.Source]bool{}
	for _, source := range sources {
		if latest[source] == "" {
			continue
		}
		described := []Group{{ID: latest[source]}}
		t.asTeam(t.teamOf(Source(source)), func() { describeGroups(t, described) })
		muted[source] = described[0].Muted
	}
	return muted
}
