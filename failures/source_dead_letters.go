package failures

import (
	"time"

	"github.com/holdfast-mq/holdfast/internal/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// deadLetterCounts has the failed messages of all source queues, in the store and on the brokers.
type deadLetterCounts struct {
	takes    bool // the store takes failed messages
	stored   map[incident.Source]incident.LetterCount
	listed   map[incident.Source][]incident.FailureQueue
	complete map[string]bool          // by broker
	followed map[incident.Source]bool // the dead-letter queues that some queue has counted before
	full     map[incident.Source]bool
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
		for _, q := range listing.Untaken {
			owner := incident.Source{Broker: listing.Broker, Queue: q.Source}
			c.listed[owner] = append(c.listed[owner], q)
		}
	}
	for in, q := range all {
		for _, place := range q.Track.DeadLetterQueues() {
			c.followed[incident.Source{Broker: in.Broker, Queue: place}] = true
		}
	}
	return c
}

// of takes a dead-letter queue for new if it was missing from a complete list. Many libraries create one with its first message.
func (c *deadLetterCounts) of(q *queuestate.Queue, isNew bool) incident.DeadLetters {
	letters := incident.DeadLetters{Complete: c.complete[q.Broker]}
	if c.takes {
		letters.Counts = append(letters.Counts, c.stored[q.Source])
	}
	for _, place := range c.listed[q.Source] {
		in := incident.Source{Broker: q.Broker, Queue: place.Queue}
		wasMissing := (isNew || q.Track.HasListedDeadLetters()) && !c.followed[in]
		letters.Counts = append(letters.Counts, incident.LetterCount{
			Place: place.Queue, Messages: place.Messages, Waiting: place.Messages, IsNew: wasMissing, IsFull: c.full[in], MayBeLive: place.MayBeLive,
		})
	}
	return letters
}

// countStored counts the messages in any state, so that only a new one raises the count.
func countStored(t *tx, all sourceRecords) map[incident.Source]incident.LetterCount {
	counts := map[incident.Source]incident.LetterCount{}
	var in incident.Source
	var c incident.LetterCount
	t.Each(`SELECT p.broker, b.queue, CAST(sum(t.n) AS bigint), CAST(sum(CASE WHEN t.state = 'waiting' THEN t.n ELSE 0 END) AS bigint)
		FROM {tallies} t JOIN {bins} b ON b.id = t.bin JOIN {places} p ON p.id = b.place WHERE t.n <> 0 GROUP BY p.broker, b.queue`,
		nil, sqlArgs{&in.Broker, &in.Queue, &c.Messages, &c.Waiting}, func() { counts[in] = c })
	var grown []incident.Source
	for in, c := range counts {
		if q := all[in]; q != nil && c.Messages > q.Track.StoredDeadLetters() {
			grown = append(grown, in)
		}
	}
	if len(grown) == 0 {
		return counts
	}
	latest := latestGroups(t)
	muted := mutedGroups(t, latest, grown)
	for _, in := range grown {
		c := counts[in]
		c.NoNews = latest[in] == "" || muted[in]
		counts[in] = c
	}
	return counts
}

// recentFailure outlasts a restart of serve. What has failed before that only reaches the store late.
const recentFailure = time.Hour

// latestGroups returns the group of each queue's last failure, if that is recent.
func latestGroups(t *tx) map[incident.Source]string {
	latest := map[incident.Source]string{}
	var in incident.Source
	var group string
	t.Each(`SELECT p.broker, b.queue, g.root FROM {bins} b JOIN {places} p ON p.id = b.place JOIN {groups} g ON g.id = b.group_id
		WHERE b.last_at > $1 ORDER BY b.last_at`, sqlArgs{microsOf(t.Now.Add(-recentFailure))}, sqlArgs{&in.Broker, &in.Queue, &group}, func() { latest[in] = group })
	return latest
}

// mutedGroups asks as the team of each queue, since a team mutes only its own part.
func mutedGroups(t *tx, latest map[incident.Source]string, of []incident.Source) map[incident.Source]bool {
	muted := map[incident.Source]bool{}
	for _, in := range of {
		if latest[in] == "" {
			continue
		}
		found := []Group{{ID: latest[in]}}
		t.asTeam(t.teamOf(Source(in)), func() { describeGroups(t, found) })
		muted[in] = found[0].Muted
	}
	return muted
}
