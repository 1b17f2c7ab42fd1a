package outcome

import (
	"context"
	"fmt"
	"time"
)

// Timeout is how long the outcome of a copy may take.
const Timeout = 30 * time.Minute

// Failure is what a dead letter says about the course of its failure.
type Failure struct {
	Began, Ended time.Time // zero if unknown
	Attempts     int
	Replayed     bool // it began before a replay
	Reports      bool // its consumer should report on the copy
}

// TimeToRepeat is how long a copy may take to fail in the same way.
func (f Failure) TimeToRepeat() time.Duration {
	untimed := f.Began.IsZero() || f.Ended.IsZero() || f.Replayed
	least := 30 * time.Second
	if f.Reports || untimed && f.Attempts > 1 { // by default, Celery retries for nine minutes
		least = 5 * time.Minute
	}
	if untimed {
		return least
	}
	return min(max(f.Ended.Sub(f.Began).Round(time.Second), least), Timeout)
}

// Target is a queue that got copies, as it was seen At some time.
type Target struct {
	Queue   string
	At      time.Time
	Trouble string // why it could not be seen

	// Ready messages wait for the Consumers. Each is -1 if the broker does not say.
	Consumers, Ready int

	// EmptyAt is when it last had neither. That is the only sign of a worker that polls, as those of Symfony and Laravel do.
	EmptyAt time.Time

	Ours    bool // a consumer of Holdfast had failed there
	Detour  bool // only Holdfast reads where the copies wait
	Expires bool // the copies can expire there

	// Unsettled says that a consumer may still have a copy, or requeue it again and again.
	Unsettled bool
}

// UnsettledReporter knows [Target].Unsettled.
type UnsettledReporter interface {
	Unsettled(ctx context.Context, queue string) bool
}

// Silence is the time in which no copy has failed.
type Silence struct {
	// The last copy was sent at SentAt. Since QuietAt, which may be zero, a failure would have been noticed.
	SentAt, QuietAt time.Time

	Patience time.Duration
	Heard    bool // some copy has an outcome
}

// WhyInconclusive says why silence is no reason to send more copies to t, or returns "".
func (s Silence) WhyInconclusive(t Target) string {
	switch {
	case !t.At.After(s.SentAt):
		return "the messages were just sent"
	case t.Trouble != "":
		return t.Trouble
	case s.whyUnconsumed(t) != "":
		return s.whyUnconsumed(t)
	case !s.QuietAt.IsZero():
		return ""
	case t.Detour && !s.Heard && t.Ready != 0:
		return fmt.Sprintf("only a consumer or sidecar of Holdfast gets copies for %s, and none has reported yet", t.Queue)
	case t.Ready > 0 && (t.Consumers < 0 || t.At.Sub(s.SentAt) < Timeout):
		return fmt.Sprintf("queue %s has a backlog of %d", t.Queue, t.Ready)
	}
	return ""
}

// whyUnconsumed tolerates a backlog for a while, because other messages wait between two polls of a worker.
func (s Silence) whyUnconsumed(t Target) string {
	why := "queue " + t.Queue + " has no consumer"
	switch {
	case t.Consumers != 0:
	case t.Ours, t.Detour: // Holdfast's consumers do not poll
		return why
	case !t.EmptyAt.After(s.SentAt), t.At.Sub(t.EmptyAt) > s.Patience/2:
		return why + ", and no worker has emptied it"
	case t.Expires:
		return why + ", and the copies may have expired there. If its worker polls, make a plan without a trial"
	}
	return ""
}

// Observe updates QuietAt. It reports whether all copies were taken from their targets, and have had period to fail. That
// is a result, so it asks for more than a trial does: each queue was seen empty, and no consumer owes a report.
func (s *Silence) Observe(now time.Time, period time.Duration, targets []Target) (passed bool) {
	mayBeBack := false
	for _, t := range targets {
		if t.Ours || s.WhyInconclusive(t) != "" || s.QuietAt.IsZero() && t.Ready != 0 {
			s.QuietAt = time.Time{}
			return false
		}
		mayBeBack = mayBeBack || t.Unsettled || t.Consumers <= 0 && t.Ready != 0
	}
	if s.QuietAt.IsZero() {
		s.QuietAt = now
	}
	return now.Sub(s.QuietAt) > period && !mayBeBack
}
