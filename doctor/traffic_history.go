package doctor

import (
	"time"

	"github.com/holdfast-mq/holdfast/doctor/management"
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
		if q.delta.Acked+q.delta.Automatic == 0 || q.now.Messages > q.before.Messages {
			paths = append(paths, q.path())
		}
		for _, ch := range q.consumerChannels(q.now) {
			if q.delta.Acked > 0 && q.now.Consumers > 1 && ch.stalledAtPrefetch() {
				paths = append(paths, management.PathOfChannel(ch.now.Name))
			}
		}
	}
	return paths[:min(len(paths), maxHistoryRequests)]
}

// path returns the key of the queue's history.
func (q queueDelta) path() string { return management.PathOfQueue(q.now.VHost, q.now.Name) }

// stallDuration returns how long the channels have finished nothing while messages waited, and the
// severity. path is their queue, or one channel; finished is its counter. It is a warning after more
// than twice the longest pause of the last hour, and an error if it also exceeds ten minutes. If
// nothing finished in that hour, the usual processing time is unknown.
func (t traffic) stallDuration(path string, finished int64, channels ...consumerChannel) (time.Duration, Severity) {
	past, stall := t.history[path], t.interval()
	last := len(past) - 1
	if last < 0 || finished > past[last].Finished || past[last].Messages == 0 {
		return stall, Info // it has done something since the last minute that is remembered
	}
	began := last
	for began > 0 && past[began-1].Finished == past[began].Finished && past[began-1].Messages != 0 {
		began--
	}
	known := past[0].Finished != finished // how long a message takes
	stall = max(stall, min(t.now.TakenAt.Sub(past[began].At), t.longestConnected(channels)))
	switch unusual := stall > 2*longestPause(past[:began+1])+time.Minute; {
	case stall > stuckAfter && (unusual || !known):
		return stall, Error
	case unusual && known:
		return stall, Warning
	default:
		return stall, Info
	}
}

// longestConnected returns the age of the oldest connection among the channels.
func (t traffic) longestConnected(channels []consumerChannel) (longest time.Duration) {
	for _, ch := range channels {
		if c := t.connectionOf(ch.now); c != nil {
			longest = max(longest, t.now.TakenAt.Sub(c.Since))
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
	first := len(past) - 1
	for first > 0 && past[first-1].Messages < past[first].Messages {
		first--
	}
	if first < 0 {
		return t.interval()
	}
	return t.now.TakenAt.Sub(past[first].At)
}
