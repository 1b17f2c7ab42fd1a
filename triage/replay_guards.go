package triage

import (
	"maps"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// A replayed copy may go to a service that uses another library, and fail there again. Some libraries would then lose
// it. This file adjusts the copy so that they do not, or refuses the message.

// Unreplayable says why the library that dead-lettered m would not get its message from a copy, or would
// drop a copy that fails again. Otherwise it returns nil. [ReplayOptions.Copy] checks this; check it again
// after an edit.
func Unreplayable(m *broker.Stored) *RefusalError {
	if parkedByHoldfast(m) {
		return nil
	}
	why := dlqformat.Refusal(deadLetterOf(m))
	switch {
	case why == "":
		return nil
	case dlqformat.NeedsPayloadField(deadLetterOf(m)):
		return queues.UnclearPayload.Refusef("%s", why)
	default:
		return queues.Unreplayable.Refusef("%s", why)
	}
}

// guardAgainstLoss changes the action so that the copy of m is not lost if it fails again, or says why it cannot.
//
// A replay delivers its copy through an exchange of Holdfast. A [Republisher] publishes its retry to that exchange, and
// loses the message if its user may not write there. Only an administrator could look up that permission. So unless
// o.RetryPermitted vouches for it, the copy either gets no retry, or avoids that exchange.
func (o *ReplayOptions) guardAgainstLoss(m *broker.Stored, from provenance, a *broker.Action) (refusal *RefusalError) {
	if why := Unreplayable(m); why != nil {
		return why
	}
	inner, _ := m.Unwrapped()
	isReport := inner != m.Message                                    // a library has wrapped the failed message in a report
	originIsOfReport := m.DeadLettered != "" && !from.overridesDriver // from says where the report has failed
	if isReport && originIsOfReport && !o.Force {
		return queues.UnknownQueue.Refusef("it is a library's report of a failure, and was dead-lettered itself, so the queue of the message inside is not known")
	}
	library := Republisher(m)
	if library == "" || a.Target.Queue == "" || o.RetryPermitted { // without a Queue, it goes to its first exchange
		return nil
	}
	lastAttemptHeaders, hasComqCounter := dlqformat.LastAttempt(m.Message.Headers)
	switch {
	case library == ownRetryLoopName: // keep the used-up counter, so that a copy which fails is dead-lettered at once
		maps.Copy(a.Stamp, dlqformat.GuessedCounters(m.Message.Headers, m.Message.Formats.Custom()))
	case hasComqCounter: // keep a final count, with which the library comq rejects a failed copy and publishes no retry
		maps.Copy(a.Stamp, lastAttemptHeaders)
	case from.isDirect(): // it first came through the default exchange, so the copy can do the same
		a.Target.Direct = true
	default:
		return queues.RetryPermission.Refusef("%s would lose the copy at its first retry, unless its user may write to the exchange holdfast.replay.%s (or that of your namespace)",
			library, a.Target.Queue)
	}
	return nil
}

// ownRetryLoopName is the [Republisher] of a message that shows no known library and no delay queue, but has a retry
// counter of the service's own. It is worded to fit into a warning.
const ownRetryLoopName = "any service that publishes its retries to the exchange of the delivery"

// Republisher returns the library that dead-lettered m, if that retries a message by publishing it to the exchange that
// delivered it, as Celery does. After a replay to a queue, that is an exchange of Holdfast, to which the service may
// have no permission to write. Otherwise it returns nil.
func Republisher(m *broker.Stored) string {
	record := libraryRecord(m)
	if queues.IsParkedByHand(m) { // a person has parked it, so its consumer is still the other library
		record = dlqformat.Read(deadLetterOf(m))
	}
	switch {
	case record.Republishes:
		return record.Library
	case record.Library == "" && record.Attempts > 0 && !dlqformat.WasDelayed(m.Message.Headers):
		return ownRetryLoopName
	}
	return ""
}

// NeedsRetryPermission reports whether the [Republisher] of m will publish retries to an exchange of Holdfast, if the
// copy that the action describes fails.
func NeedsRetryPermission(m *broker.Stored, a broker.Action) bool {
	lastAttemptHeaders, _ := dlqformat.LastAttempt(a.Stamp)
	usesHoldfastExchange := a.Target.Queue != "" && !a.Target.Direct
	hasRetriesLeft := lastAttemptHeaders == nil && len(dlqformat.GuessedCounters(a.Stamp, m.Message.Formats.Custom())) == 0 // see guardAgainstLoss
	return usesHoldfastExchange && hasRetriesLeft && Republisher(m) != ""
}
