package doctor

import (
	"time"

	"github.com/holdfast-mq/holdfast/doctor/management"
)

// maxHistoryRequests limits the requests for history.
const maxHistoryRequests = 50

// Open returns the paths to pass to [management.Client.Past]. Two snapshots cannot tell a stuck
// consumer from a slow message, or a burst from a growing backlog. The broker's history of the last
// hour can.
func (f *Facts) Open() (paths []string) {
	if f.RabbitMQ == nil {
		return nil
	}
	for _, p := range f.queueDeltas() {
		if p.now.Consumers == 0 || p.now.Messages == 0 {
			continue
		}
		if p.delta.Acked+p.delta.Automatic == 0 || p.now.Messages > p.before.Messages {
			paths = append(paths, p.path())
		}
		for _, w := range p.consumerChannels(p.now) {
			if p.delta.Acked > 0 && p.now.Consumers > 1 && w.stalledAtPrefetch() {
				paths = append(paths, management.PathOfChannel(w.now.Name))
			}
		}
	}
	return paths[:min(len(paths), maxHistoryRequests)]
}

func (p queueDelta) path() string { return management.PathOfQueue(p.now.VHost, p.now.Name) }

// stallDuration returns how long the channels have finished nothing while messages waited, and the
// severity. path is their queue, or one channel; finished is its counter. It is a warning after more
// than twice the longest pause of the last hour, and an error if it also exceeds ten minutes. If
// nothing finished in that hour, the usual processing time is unknown.
func (t traffic) stallDuration(path string, finished int64, workers ...consumerChannel) (time.Duration, Severity) {
	past, silence := t.history[path], t.interval()
	last := len(past) - 1
	if last < 0 || finished > past[last].Finished || past[last].Messages == 0 {
		return silence, Info // it has done something since the last minute that is remembered
	}
	began := last
	for began > 0 && past[began-1].Finished == past[began].Finished && past[began-1].Messages != 0 {
		began--
	}
	known := past[0].Finished != finished // how long a message takes
	silence = max(silence, min(t.now.TakenAt.Sub(past[began].At), t.longestConnected(workers)))
	switch unusual := silence > 2*longestPause(past[:began+1])+time.Minute; {
	case silence > stuckAfter && (unusual || !known):
		return silence, Error
	case unusual && known:
		return silence, Warning
	default:
		return silence, Info
	}
}

// longestConnected returns the age of the oldest connection among the channels.
func (t traffic) longestConnected(workers []consumerChannel) (longest time.Duration) {
	for _, w := range workers {
		if c := t.connectionOf(w.now); c != nil {
			longest = max(longest, t.now.TakenAt.Sub(c.Since))
		}
	}
	return longest
}

// longestPause is the longest time in which nothing was finished while messages waited.
func longestPause(past []management.Minute) (pause time.Duration) {
	var since time.Time
	finished := int64(0)
	for _, m := range past {
		if !since.IsZero() {
			pause = max(pause, m.At.Sub(since))
		}
		switch {
		case m.Messages == 0:
			since = time.Time{}
		case since.IsZero() || m.Finished != finished:
			since = m.At
		}
		finished = m.Finished
	}
	return pause
}

// growingFor is for how long a queue has become longer with each minute.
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
