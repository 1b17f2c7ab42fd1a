package queuestate

import (
	"cmp"
	"time"

	"github.com/holdfast-mq/holdfast/internal/driver/flow"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// The doctor and holdfast queue have no record of a queue. They make one from the samples of a few seconds, and have it
// judged by the same rules as serve's. So they are often less sure than serve, but they say the same.

// Problem is what keeps a queue's messages from succeeding.
type Problem string

// The problems.
const (
	NoProblem      Problem = ""
	Unconsumed     Problem = "unconsumed"     // it has no consumer
	Standstill     Problem = "standstill"     // it has consumers, and nothing is finished
	AtLimit        Problem = "at_limit"       // the same, because unacknowledged messages fill a limit that all consumers share
	Unacknowledged Problem = "unacknowledged" // consumers take new messages, and acknowledge none
	Looping        Problem = "looping"        // the same messages come again and again
	Repeats        Problem = "repeats"        // some messages are delivered twice, while others are finished
	BlockedKeys    Problem = "blocked_keys"   // failed messages keep the others from running
	Failures       Problem = "failures"       // most attempts fail
	Slow           Problem = "slow"           // messages are finished, but not fast enough
	Waiting        Problem = "waiting"        // work waits and none succeeds, and no rule names a cause
)

// Certainty says how sure it is that a problem is no passing one.
type Certainty int

// The certainties.
const (
	Possible Certainty = iota // a healthy queue may look the same
	Likely
	Certain
)

// Diagnosis is the judgement of a queue for people. Its texts are sentences without a final full stop, except in Steps.
type Diagnosis struct {
	// IsWell needs evidence: messages succeed, or nothing waits. It is false if there is a problem.
	IsWell bool

	Problem   Problem
	Certainty Certainty
	Grows     bool // the backlog of a slow queue grows, and would take long to clear

	Summary  string
	Evidence []string

	// Advice goes by the likeliest cause. Steps follow it, and a step that is a command has nothing else.
	Advice string
	Steps  []string

	// Alike says what else looks the same. It is a clause.
	Alike string
}

// Watched is what a command knows of a queue.
type Watched struct {
	Queue string
	flow.Watch

	MayHoldDelayedTasks bool // see [incident.Queue]
}

// Diagnose judges a queue by a watch, which must have a sample.
func (w Watched) Diagnose() Diagnosis {
	q := &Queue{Source: incident.Source{Queue: w.Queue}}
	q.Track.isBrief = true
	for i := range w.Samples {
		sample := w.Samples[i]
		seen := incident.Queue{
			Source: q.Source, Ready: sample.Ready.Or(0), Consumers: sample.Consumers.Or(incident.Unknown), HeldFailed: &queues.FailedCount{},
			Every: w.Took(), MayHoldDelayedTasks: w.MayHoldDelayedTasks,
		}
		if !sample.IsOnlyDepth {
			seen.Totals = &sample
		}
		q.Observe(seen, 0, sample.TakenAt)
	}
	q.Track.clientsLeft, _ = w.Turnover()
	return q.Diagnose(w.Last().TakenAt)
}

// Diagnose returns the judgement behind the queue's status, and also what is only suspected.
func (q *Queue) Diagnose(now time.Time) Diagnosis {
	var noBrakeSigns incident.Brakes
	f := q.newJudge(noBrakeSigns, now).finalFinding()
	isWell := f.state.Well() && f.suspected == nil
	f = *cmp.Or(f.suspected, &f)
	if f.due {
		f.certainty = max(f.certainty, Likely)
	}
	return Diagnosis{
		IsWell: isWell, Problem: f.problem, Certainty: f.certainty, Grows: f.grows, Summary: f.reason, Evidence: f.evidence,
		Advice: f.advice, Steps: f.steps, Alike: f.alike,
	}
}
