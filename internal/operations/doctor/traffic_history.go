package doctor

import (
	"time"

	"github.com/holdfast-mq/holdfast/internal/driver/management"
)

// Two snapshots cannot tell a stuck consumer from a slow message, or a growing backlog from a burst. For the queues and
// channels where that matters, the doctor also reads RabbitMQ's history, which has a sample for each minute of up to an
// hour.

// maxHistoryRequests limits the paths that [Facts.Open] returns, since each costs a request.
const maxHistoryRequests = 50

// Open returns the queues and channels about which two snapshots leave a question open: is a consumer stuck or just
// slow, and is a backlog growing or just a burst? Pass each path to [management.Client.Past], and put the result into
// [Facts].Past.
func (f *Facts) Open() (paths []string) {
	if f.RabbitMQ == nil {
		return nil
	}
	for _, q := range f.queueDeltas() {
		if q.now.Consumers == 0 || q.now.Messages == 0 {
			continue
		}
		finishedNothing := q.delta.Acked+q.delta.Automatic == 0
		hasGrown := q.now.Messages > q.before.Messages
		if finishedNothing || hasGrown {
			paths = append(paths, q.path())
		}
		othersWork := q.delta.Acked > 0 && q.now.Consumers > 1
		for _, ch := range q.consumerChannels(q.now) {
			if othersWork && ch.stalledAtPrefetch() {
				paths = append(paths, management.PathOfChannel(ch.now.Name))
			}
		}
	}
	return paths[:min(len(paths), maxHistoryRequests)]
}

// path returns the key of the queue's history.
func (q queueDelta) path() string { return management.PathOfQueue(q.now.VHost, q.now.Name) }

// stallDuration returns for how long consumers have finished nothing while messages waited, and the longest such time
// before. That says nothing unless some message was finished in the whole history (isPaceKnown). path names the history of
// their queue, or of one channel. finished is the present count of finished messages there, and channels are the consumers'.
func (t traffic) stallDuration(path string, finished int64, channels ...consumerChannel) (stall, longest time.Duration, isPaceKnown bool) {
	past := t.history[path]
	last := len(past) - 1
	if last < 0 || finished > past[last].Finished || past[last].Messages == 0 {
		return 0, 0, false // there is no history, or the stall began after its last sample
	}
	began := last // walks back to the first sample of the stall
	for began > 0 && past[began-1].Finished == past[began].Finished && past[began-1].Messages != 0 {
		began--
	}
	// A new consumer is not to blame for the time that the queue waited before it connected.
	stall = min(t.latest.TakenAt.Sub(past[began].At), t.longestConnected(channels))
	return stall, longestPause(past[:began+1]), past[0].Finished != finished
}

// longestConnected returns the age of the oldest connection among the channels.
func (t traffic) longestConnected(channels []consumerChannel) (longest time.Duration) {
	for _, ch := range channels {
		if c := t.connectionOf(ch.now); c != nil {
			longest = max(longest, t.latest.TakenAt.Sub(c.Since))
		}
	}
	return longest
}

// longestPause is the longest time in which nothing was finished while messages waited.
func longestPause(past []management.Minute) (pause time.Duration) {
	var since time.Time // the start of the current pause; zero if there is none
	finished := int64(0)
	for _, m := range past {
		if !since.IsZero() {
			pause = max(pause, m.At.Sub(since))
		}
		switch {
		case m.Messages == 0:
			since = time.Time{} // a consumer without work is idle, and does not pause
		case since.IsZero() || m.Finished != finished:
			since = m.At
		}
		finished = m.Finished
	}
	return pause
}

// growingFor returns for how long a queue has become longer with each minute. Without a history, that is the time
// between the snapshots.
func (t traffic) growingFor(path string) time.Duration {
	past := t.history[path]
	if len(past) == 0 {
		return t.interval()
	}
	first := len(past) - 1 // walks back to the sample at which the growth began
	for first > 0 && past[first-1].Messages < past[first].Messages {
		first--
	}
	return t.latest.TakenAt.Sub(past[first].At)
}
