package queuestate

import (
	"cmp"
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/base/timetext"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/requeues"
)

// These rules are for messages that the broker delivers again, because consumers give them back or take too long.

// loopRounds is how many redeliveries for each message show a loop rather than a few retries.
const loopRounds = 10

// requeued is the rule for messages that consumers reject and get again without end. It applies only if no consumer
// sends reports to serve, the monitoring server.
func (r *stateRules) requeued() finding {
	loop := queuePart{backlog: &r.track.Waits.Requeued}
	if len(r.reporting) > 0 || loop.size() == 0 || r.areDelayedRetries() {
		return finding{}
	}
	isPersistent := r.timer.standsStill(loop) || r.track.Progress.Run.Failed >= minFailures
	certainty := r.loopCertainty()
	if !isPersistent || certainty == nil && r.track.isBrief { // a few seconds may have only the redeliveries of a restart
		return finding{}
	}
	f := r.looping(cmp.Or(certainty, new(Possible)))
	f.state, f.kind, f.since = Failing, incident.Failing, loop.since()
	f.due = r.timer.isLate() || r.track.Progress.Run.hasLasted()
	return f
}

// loopCertainty says how sure a loop is by the recent samples. It is nil if they show none.
func (r *stateRules) loopCertainty() *Certainty {
	sum, sample := r.sumOfSteps(), r.track.sample()
	// A restarted consumer gets each of its unacknowledged messages once more, which is no loop.
	again := sum.Repeated - sum.Done - max(sample.Unsettled, sample.Unsettled-sum.Taken)
	isBounded := sample.Setup.MaxDeliveries > 0 || r.areDelayedRetries()
	switch {
	case isBounded || len(r.reporting) > 0:
		return nil
	case sample.Repeating > 0 && sample.Rounds >= loopRounds*sample.Repeating:
		return new(Likely)
	case again <= 1 || sum.Repeated <= 2*sum.Done:
		return nil
	case sample.Setup.TimeoutName != "": // there, a service may also postpone a message by giving it back
		return new(Possible)
	}
	return new(certainIf(Certain, again >= minSignificant))
}

// areDelayedRetries reports whether the redeliveries can all be the broker's own retries, which end at its limit.
func (r *stateRules) areDelayedRetries() bool {
	sum, sample := r.sumOfSteps(), r.track.sample()
	return requeues.AreDelayedRetries(sample.Setup.RetryDelay, requeues.Redeliveries{
		Count: sum.Repeated - sum.Done, Period: sum.Took, MostDelayed: sum.Retrying, Undelayed: r.status.Backlog,
	})
}

func (r *stateRules) looping(certainty *Certainty) finding {
	sum, sample := r.sumOfSteps(), r.track.sample()
	f := finding{problem: Looping, certainty: *certainty, reason: "Messages are requeued again and again"}
	if rate := r.status.FailedPerMinute; rate > 1 {
		f.reason += ": " + textfmt.Number(rate) + " times a minute"
	}
	if sum.Repeated > 0 {
		f.evidence = append(f.evidence, fmt.Sprintf("in %v: %d deliveries of messages that were delivered before, %d acknowledged", sum.Took.Round(time.Second), sum.Repeated, sum.Done))
	}
	if sample.Setup.TimeoutName == "" {
		return f.advising("Find the message that the consumer rejects with holdfast park: a restart does not remove it").
			unless("a consumer that keeps restarting looks the same")
	}
	f.reason = "Its consumers get the same messages again and again, without a limit"
	if sample.Repeating > 0 {
		f.evidence = append(f.evidence, fmt.Sprintf("%s unacknowledged after at least %d redeliveries in all", textfmt.Amount(sample.Repeating, "message"), sample.Rounds))
	}
	steps := append(r.stepsToPark("If it fails on a message, see that one and park it:"), "Then set a delivery limit, or consume with Holdfast.")
	return f.advising(r.adviseOnRepeats(), steps...).unless("a service that postpones messages on purpose looks the same")
}

// adviseOnRepeats is for a broker that delivers a message again after a timeout.
func (r *stateRules) adviseOnRepeats() string {
	sum, sample := r.sumOfSteps(), r.track.sample()
	timeout := fmt.Sprintf("its %s of %s", sample.Setup.TimeoutName, timetext.Exact(sample.Setup.Timeout))
	const margin = 2 // the samples may miss the moment with the most messages in flight
	switch {
	case sample.Setup.Timeout > 0 && sum.Repeated > margin*max(sample.Unsettled, 1)*int64(sum.Took/sample.Setup.Timeout+1):
		return "See in the service's log why it rejects them (nak). They come more often than " + timeout + " explains"
	case sum.Done > 0:
		return "If they are good, raise " + timeout + ", which includes their wait in the client's buffer, or fetch fewer at once. Otherwise the service's log says why they fail"
	}
	return "See the service's log: the handler fails, hangs, never acknowledges or deletes them, or takes longer than " + timeout + ". If the messages are good, raise that"
}

func (r *stateRules) warnOfDeliveryLimit() []string {
	if limit := r.track.sample().Setup.MaxDeliveries; limit > 0 {
		return []string{fmt.Sprintf("The broker gives a message up after %d deliveries.", limit)}
	}
	return nil
}

// suspectedLoop leaves consumers at their shared limit to the rule for that, which says more.
func (r *stateRules) suspectedLoop() finding {
	certainty := r.loopCertainty()
	if certainty == nil || r.fillsSharedLimit() && !r.hasRecentSuccess() {
		return finding{}
	}
	return r.looping(certainty)
}

// suspectedRepeats is for redeliveries in a queue that finishes messages.
func (r *stateRules) suspectedRepeats() finding {
	sum, sample := r.sumOfSteps(), r.track.sample()
	f := finding{problem: Repeats, reason: "The same messages come again, while others are finished"}
	switch {
	case r.areDelayedRetries():
	case sample.Setup.TimeoutName != "" && sum.Repeated+sample.Repeating > 0:
		return f.advising(r.adviseOnRepeats(), r.warnOfDeliveryLimit()...)
	case sum.Repeated > 1:
		return f.advising("See the service's log: a consumer gives them back, or loses its channel or connection").unless("a restart looks the same, once")
	}
	return finding{}
}

// suspectedTimeouts estimates how long a message stays in flight, on a broker that counts no redeliveries. There,
// nothing else shows a handler that outlasts the timeout, and still finishes its messages.
func (r *stateRules) suspectedTimeouts() finding {
	sum, sample := r.sumOfSteps(), r.track.sample()
	if r.seesSuccesses() || sample.Setup.Timeout == 0 || sum.Grown >= 0 {
		return finding{}
	}
	cameBack := false
	for _, s := range r.track.Progress.Steps {
		if s.Grown > 0 { // arrivals hide the pace
			return finding{}
		}
		cameBack = cameBack || s.Taken < 0 && s.Grown == 0
	}
	inFlight := min(sample.Unsettled, sample.Unsettled-sum.Taken)
	if estimate := sum.Took / time.Duration(-sum.Grown) * time.Duration(inFlight); estimate < sample.Setup.Timeout && !cameBack {
		return finding{}
	}
	reason := fmt.Sprintf("Messages may be delivered twice: at this pace, some stay in flight for longer than its %s of %s", sample.Setup.TimeoutName, timetext.Exact(sample.Setup.Timeout))
	return finding{problem: Repeats, reason: reason}.advising("Raise it above the time that a whole batch takes").
		unless("a consumer that extends it looks the same, and so do messages that keep arriving")
}
