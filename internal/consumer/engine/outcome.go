package engine

import (
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/consumer/condition"
	"github.com/holdfast-mq/holdfast/internal/consumer/decide"
)

// Outcome returns the event that the consumer would report if its handler returned err for m. It takes the steps of
// [job.run] that need no broker, and leaves the consumer's own view of the service alone.
func (c *Consumer) Outcome(m *broker.Message, err error) Event {
	caps := broker.Capabilities{Delay: true, Hold: true, Stamp: true}
	s := &consumerSession{consumer: c, caps: caps, policy: c.rulesFor(caps)}
	s.policy.ParkOnEvidence = false // other messages succeed, which is the evidence
	j := &job{session: s, facts: s.factsOf(m, &broker.Facts{})}
	j.facts.Try = s.policy.Tries
	j.facts.OutOfTime = true // for another try, or a wait inside the consumer
	const timedOut = false
	result := j.resultOf(err, timedOut)
	result.Probe = decide.DependencyDown
	service := condition.New(c.cfg.Policy.conditionConfig(c.cfg.Concurrency))
	d := decide.Next(s.policy, &j.facts, &result, service, time.Now()).DiscardSecret(&j.facts)
	return Event{
		Kind: fateEvents[d.Fate], Queue: c.cfg.Queue, MessageID: m.ID, Attempt: j.facts.Attempt, Lap: d.Lap,
		Reason: d.Reason, Wait: d.WholeWait(), Err: j.redactError(err),
	}
}
