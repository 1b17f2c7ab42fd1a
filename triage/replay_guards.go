package triage

import (
	"maps"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/queues"
)

// Unreplayable says why the library that dead-lettered m would not get its message from a copy, or would
// drop a copy that fails again. Otherwise it returns "". [ReplayOptions.Copy] checks this; check it again
// after an edit.
func Unreplayable(m *broker.Stored) string {
	if parkedByHoldfast(m) {
		return ""
	}
	why := dlqformat.Refusal(letterOf(m))
	switch {
	case why == "":
		return ""
	case dlqformat.NeedsPayloadField(letterOf(m)):
		return queues.UnclearPayload.Refusef("%s", why)
	default:
		return queues.Unreplayable.Refusef("%s", why)
	}
}

// guardAgainstLoss changes a so that the copy of m is not lost if it fails again, or says why it cannot.
//
// A [Republisher] loses its retry if it may not write to the exchange of the replay, and only an
// administrator could look that up. So the copy avoids that exchange, or the retry.
func (o *ReplayOptions) guardAgainstLoss(m *broker.Stored, from provenance, a *broker.Action) (refusal string) {
	if why := Unreplayable(m); why != "" {
		return why
	}
	inner, _ := m.Unwrapped()
	isReport := inner != m.Message // a library has wrapped the failed message in a report
	originIsTheReports := m.DeadLettered != "" && !from.fromLibrary
	if isReport && originIsTheReports && !o.Force {
		return queues.UnknownQueue.Refusef("it is a library's report of a failure, and was dead-lettered itself, so the queue of the message inside is not known")
	}
	library := Republisher(m)
	if library == "" || a.Target.Queue == "" || o.RetryPermitted {
		return ""
	}
	last, can := dlqformat.LastAttempt(m.Message.Headers)
	switch {
	case library == handBuiltLoop: // with its counter, a copy that fails again is dead-lettered at once
		maps.Copy(a.Stamp, dlqformat.GuessedCounters(m.Message.Headers))
	case can:
		maps.Copy(a.Stamp, last)
	case from.isDirect():
		a.Target.Direct = true
	default:
		return queues.RetryPermission.Refusef("%s would lose the copy at its first retry, unless its user may write to the exchange holdfast.replay.%s (or that of your namespace)",
			library, a.Target.Queue)
	}
	return ""
}

// handBuiltLoop is the [Republisher] of a message that has only a site's own counter, and shows no delay queue.
const handBuiltLoop = "any service that publishes its retries to the exchange of the delivery"

// Republisher returns the library that dead-lettered m, if it publishes its retries to the exchange that
// delivered the message. After a replay to a queue, that is an exchange of Holdfast.
func Republisher(m *broker.Stored) string {
	f := libraryRecord(m)
	if queues.IsParkedByHand(m) { // it goes back to its own library
		f = dlqformat.Read(letterOf(m))
	}
	switch {
	case f.Republishes:
		return f.Library
	case f.Library == "" && f.Attempts > 0 && !dlqformat.WasDelayed(m.Message.Headers):
		return handBuiltLoop
	}
	return ""
}

// NeedsRetryPermission reports whether the [Republisher] of m will publish the retries of the
// copy a to an exchange of Holdfast.
func NeedsRetryPermission(m *broker.Stored, a broker.Action) bool {
	last, _ := dlqformat.LastAttempt(a.Stamp)
	usesHoldfastExchange := a.Target.Queue != "" && !a.Target.Direct
	hasRetriesLeft := last == nil && len(dlqformat.GuessedCounters(a.Stamp)) == 0 // see guardAgainstLoss
	return usesHoldfastExchange && hasRetriesLeft && Republisher(m) != ""
}
