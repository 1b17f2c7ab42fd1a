package outbox

// After trying to publish a row, the relay must choose: the row is published, is tried again, or fails and waits for a
// person. The choice depends on whether the broker may have the message, because another try could then be a duplicate,
// which a producer can forbid with [Message.Leave].
//
// Start at [decide].

import (
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/store"
)

const (
	// The wait before a refused row is tried again doubles from the first of these to the second.
	minRefusalWait = time.Second
	maxRefusalWait = 5 * time.Minute

	// maxErrorText is how many bytes of an error's text a row keeps.
	maxErrorText = 2 << 10
)

// unsentError says why a row was not published, through no fault of its own. class, the kind of failure that is stored
// in a row, is set if the destination is the cause, as with a missing exchange. Only then is the error's text stored
// too.
type unsentError struct {
	class store.Class
	err   error
}

func (e *unsentError) Error() string { return e.err.Error() }
func (e *unsentError) Unwrap() error { return e.err }

// publishEffect classifies the result of a publish by its consequence for the row.
type publishEffect int

// If the routing keys of a row have different effects, the one that comes last here decides.
const (
	effectDone          publishEffect = iota
	effectUnsent                      // the broker does not have it, and the row is not at fault
	effectRefused                     // the broker does not have it, and may take it later
	effectFailed                      // the broker does not have it, and will not take it
	effectPartlyRefused               // the broker has refused it, but some queues may have it
	effectUnknown                     // the broker may or may not have it
)

// classifyPublishError returns the effect of a publication's error, and the class to store in the row. The order of the
// cases matters, because an error may wrap several of package broker's: ErrPartly is an ErrRefused, for example. An
// error that wraps none of them may mean anything, so its effect is unknown.
func classifyPublishError(err error) (publishEffect, store.Class) {
	var unsent *unsentError
	switch {
	case err == nil:
		return effectDone, store.ClassNone
	case errors.Is(err, errExpired):
		return effectFailed, store.ClassExpired
	case errors.As(err, &unsent):
		return effectUnsent, unsent.class
	case errors.Is(err, broker.ErrUnknown):
		return effectUnknown, store.ClassUnknown
	case errors.Is(err, broker.ErrPartly):
		return effectPartlyRefused, store.ClassRefused
	case errors.Is(err, broker.ErrUnrouted):
		return effectRefused, store.ClassUnrouted
	case errors.Is(err, broker.ErrMissing):
		return effectRefused, store.ClassMissing
	case errors.Is(err, broker.ErrPermission):
		return effectRefused, store.ClassPermission
	case errors.Is(err, broker.ErrConfig), errors.Is(err, broker.ErrUnsupported):
		return effectFailed, store.ClassInvalid
	case errors.Is(err, broker.ErrRefused):
		return effectRefused, store.ClassRefused
	case errors.Is(err, broker.ErrClosed), errors.Is(err, broker.ErrUnreachable), errors.Is(err, broker.ErrCredentials):
		return effectUnsent, store.ClassNone
	default:
		return effectUnknown, store.ClassUnknown
	}
}

// lacksSubscriber reports whether err says that the row's exchange exists, but routes the message to no queue. It is
// false for the default exchange (an empty Destination), on which a key names a queue that must exist.
func lacksSubscriber(row *store.Row, err error) bool {
	return row.Destination != "" && errors.Is(err, optional.ErrNoSubscriber)
}

// worseError returns whichever of the errors of two routing keys decides the row's outcome. Either may be nil.
func worseError(a, b error) error {
	effectA, _ := classifyPublishError(a)
	effectB, _ := classifyPublishError(b)
	if effectB > effectA {
		return b
	}
	return a
}

// decide chooses what to record for a row, given its route, which of its routing keys are confirmed (a bit for each)
// and the worst error of the others. No other code makes this choice. Pending means that the row is tried again after
// Wait.
func decide(route Route, row *store.Row, confirmed uint32, err error) store.Outcome {
	effect, class := classifyPublishError(err)
	if effect == effectPartlyRefused && row.Leave { // another try could be a duplicate
		effect = effectUnknown
		class = store.ClassUnknown
		err = fmt.Errorf("%w, and other queues may have the message", err)
	}
	outcome := store.Outcome{ID: row.ID, Confirmed: confirmed, Class: class}
	if err != nil && class != store.ClassNone {
		outcome.Error = storableErrorText(err)
	}
	switch effect {
	case effectDone:
		outcome.State = store.Published
	case effectFailed:
		outcome.State = store.Failed
	case effectRefused, effectPartlyRefused:
		outcome.Refused = true
		outcome.Unknown = effect == effectPartlyRefused // so that the next try is marked as a repetition
		outcome.State = store.Pending
		outcome.Wait = refusalWait(row)
		if row.Refusals+1 >= route.Refusals { // with this refusal, it has reached the route's limit
			outcome.State = store.Failed
			outcome.Wait = 0
			outcome.Error = storableErrorText(fmt.Errorf("refused %d times: %w", row.Refusals+1, err))
		}
	case effectUnknown:
		outcome.Unknown = true
		outcome.State = store.Pending
		outcome.Wait = repeatWait(row.Unknowns)
		if row.Leave {
			outcome.State = store.Failed
			outcome.Wait = 0
			outcome.Error += store.Doubt // a text that says that a person must decide
		}
	default: // effectUnsent: it is due again at once, and nothing counts against it
		outcome.State = store.Pending
	}
	if outcome.State == store.Failed {
		return failedOutcome(route, row, outcome)
	}
	return outcome
}

// failedOutcome completes the outcome of a row that fails: it warns if a queue may have the message anyway, and decides
// whether the later rows of the ordering key must wait.
func failedOutcome(route Route, row *store.Row, outcome store.Outcome) store.Outcome {
	// This try or an earlier one may have reached a queue, or some of the row's routing keys were confirmed.
	maybeSent := outcome.Unknown || row.Unknowns > 0 || outcome.Confirmed != 0
	if maybeSent && outcome.Class != store.ClassUnknown { // with that class, the text says so already
		outcome.Error += ". But it was sent, and some queues may have it"
	}
	// Waiting keeps no order if the row can never be published, or if later rows have been published already.
	inOrder := row.OrderingKey != "" && row.Headers[store.HeaderOvertaken] == "" && row.Headers[store.HeaderRepublished] == ""
	outcome.Holds = outcome.Class != store.ClassExpired && (route.Strict || route.keepsOrder() && inOrder)
	return outcome
}

// refusalWait returns the delay before a refused row is retried. The delay is shortened for a row that expires sooner,
// down to minRefusalWait, because the row blocks its ordering key until a relay sees that it has expired.
func refusalWait(row *store.Row) time.Duration {
	delay := wait.Backoff(row.Refusals, minRefusalWait, maxRefusalWait)
	if row.Expires.IsZero() {
		return delay
	}
	return min(delay, max(time.Until(row.Expires), minRefusalWait))
}

// repeatWait returns the delay before a row with an unknown outcome is published again. unknowns counts its earlier
// ones. The first repetition is immediate. Later ones are spaced out, so that a broker that never answers is not
// flooded with duplicates.
func repeatWait(unknowns int) time.Duration {
	if unknowns == 0 {
		return 0
	}
	return wait.Backoff(unknowns-1, minBackoff, maxBackoff)
}

// storableErrorText truncates an error's text and makes it valid for a text column.
func storableErrorText(err error) string {
	text := err.Error()
	return store.Text(text[:min(len(text), maxErrorText)])
}
