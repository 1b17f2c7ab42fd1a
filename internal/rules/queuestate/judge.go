package queuestate

import (
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/timetext"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

// finding is the result of one rule. It has no state if the rule does not apply.
type finding struct {
	state    State
	kind     string // of its incident, such as [incident.Stuck]; empty if it is no incident
	since    time.Time
	reason   string
	advice   string // empty if the usual advice for the kind will do
	due      bool   // it is to be announced, unless it is silenced
	lingers  bool   // its cause has gone, and it is only due because the queue has not caught up
	reminder string // an opaque value; each new one announces the incident again

	// These are for a [Diagnosis], which explains them.
	problem   Problem
	certainty Certainty
	grows     bool
	evidence  []string
	steps     []string
	alike     string

	isHarmlessAlike bool     // alike is so usual that time makes the problem no surer
	suspected       *finding // what the samples of a queue that is well suggest besides

	// isCalm marks an unknown state for which the numbers are there, and show neither a success nor a problem.
	isCalm bool

	byKeys      bool // the messages of some keys have stopped the others
	mayBeNormal bool // nothing but a wait is known to be wrong

	// A list of queues has columns for the backlog, the wait and the failures, and should not repeat them in words. If
	// reason quotes such figures, hasFigures is true, and remark has what else it says, if anything.
	hasFigures bool
	remark     string
}

func (f finding) isCatchingUp() bool { return f.lingers && f.kind == incident.FallingBehind }

// judge decides what people are told of one queue at one moment. It combines the findings of its parts, each of which
// knows one subject. See [judge.finalFinding].
//
// The parts point into the queue's record, so they see what [Queue.recordJudgement] writes there. The status does not:
// it is built once, by [Queue.newJudge].
type judge struct {
	queue  *Queue
	status *Status
	now    time.Time
	fresh  bool          // the broker's last answer is recent enough to judge by
	limit  time.Duration // the max wait: how long a message may wait before the queue is late

	silence  silence
	rules    *stateRules
	recovery *recoveryRules // keep an alarm on until the queue has caught up
	hold     *holdRules     // for messages that are still retried after their last attempt, or were postponed
	wave     *waveRules     // for a run of new dead letters
}

// newJudge builds the queue's status, still without a state, and the rules that will find that state. brakes may be
// nil.
func (q *Queue) newJudge(brakes incident.Brakes, now time.Time) *judge {
	t := &q.Track
	b := &statusBuilder{Queue: q, now: now, fresh: t.fresh(now), reporting: q.Replicas.reporting()}
	b.describe(brakes)
	status := &b.status

	j := &judge{queue: q, status: status, now: now, fresh: b.fresh, limit: b.limit}
	j.silence = silence{unwatched: !status.Watched, needsNoConsumer: t.NeverConsumed || t.Replaced, muted: q.Control.Muted}
	timer := &waitTimer{
		track: t, limit: j.limit,
		limitIsLearnt: status.MaxWaitOrigin == Learnt,
		isCurrent:     t.isRecent(t.Waits.CountedAt, now),
		lastSuccess:   status.LastSuccess,
	}
	onlyFailuresShow := q.onlyFailuresShow(now)
	j.rules = &stateRules{
		track: t, control: &q.Control, status: status, reporting: b.reporting, timer: timer, now: now, fresh: j.fresh,
		pauseIsEffective:      q.pauseIsEffective(now),
		replicasAreGone:       q.replicasAreGone(),
		reportsAreBetterCount: q.reportsAreBetterCount(),
		onlyFailuresShow:      onlyFailuresShow,
	}
	j.recovery = &recoveryRules{
		alarm: &t.Alarm, status: status, silence: j.silence, now: now, fresh: j.fresh, limit: j.limit,
		consumedAt:             t.ConsumedAt,
		hasPartitions:          len(t.Waits.Partitions) > 0,
		countsAcknowledgements: t.countsAcknowledgements(),
		onlyFailuresShow:       onlyFailuresShow,
		rules:                  j.rules,
	}
	j.hold = &holdRules{
		hold: &t.Hold, alarm: &t.Alarm, status: status, timer: timer, silence: j.silence, now: now, fresh: j.fresh,
		maxCountAge: t.maxCountAge(), mayBeOrdinaryRetries: t.HeldIsGuess,
		keysAdvice: func() string {
			advice, _ := j.rules.adviseOnKeys()
			return advice
		},
	}
	j.wave = &waveRules{
		history: &t.DeadLetterHistory, status: status, hold: j.hold, silence: j.silence, now: now,
		isCurrent: t.isRecent(t.DeadLetterHistory.CountedAt, now),
	}
	return j
}

// findByStateRules returns the finding of the state rules. Held messages fail again at each retry. If only those fail,
// the finding is not due.
func (j *judge) findByStateRules() finding {
	f := j.rules.firstThatApplies()
	f.due = f.due && !j.hold.onlyHeldMessagesFail(f)
	return f
}

// finalFinding returns what people are told. Each step may replace the finding of the step before it.
func (j *judge) finalFinding() finding {
	f := j.findByStateRules()
	f = j.recovery.keepDueUntilCaughtUp(f)
	f = j.blameLimit(f)
	f = j.hold.holdInPlaceOf(f)
	return j.wave.waveInPlaceOf(f)
}

// silence knows which findings of a queue raise no alarm.
type silence struct {
	unwatched       bool    // a person or the configuration has excluded the queue
	needsNoConsumer bool    // it has shown no sign of a consumer, or it belonged to a process that another has replaced
	muted           []State // by a person
}

// covers reports whether f raises no alarm. Dead letters (the kind Untaken) and held messages alarm even if the queue
// needs no consumer.
func (s silence) covers(f finding) bool {
	isNormalWithoutConsumer := s.needsNoConsumer && f.kind != incident.Untaken && f.kind != incident.Held
	return s.unwatched || isNormalWithoutConsumer || slices.Contains(s.muted, f.state)
}

// lasted reports whether something that began at since has lasted for d. A zero since means that it has not begun.
func lasted(since time.Time, d time.Duration, now time.Time) bool {
	return !since.IsZero() && now.Sub(since) >= d
}

func formatWait(d time.Duration) string { return timetext.Format(d) }
