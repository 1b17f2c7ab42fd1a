package outbox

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
	minRefusalWait = time.Second
	maxRefusalWait = 5 * time.Minute

	// maxErrorText is how much of an error a row keeps.
	maxErrorText = 2 << 10
)

// unsentError says why a row was not published, through no fault of its own. class is set if the destination is the
// cause.
type unsentError struct {
	class store.Class
	err   error
}

func (e *unsentError) Error() string { return e.err.Error() }
func (e *unsentError) Unwrap() error { return e.err }

// publishEffect classifies the result of a publish by its consequence for the row.
type publishEffect int

// In rising precedence, for rows whose keys have different results.
const (
	effectDone    publishEffect = iota
	effectUnsent                // the broker does not have it, and was perhaps not asked
	effectRefused               // the broker does not have it, and may take it later
	effectFailed                // the broker does not have it, and will not take it
	effectPartly                // the broker has refused it, but some queues may have it
	effectUnknown               // it may have it
)

// classifyPublishError classifies the error of a publication. An error outside the classes of package broker may mean
// anything, so its effect is unknown.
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
		return effectPartly, store.ClassRefused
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

// lacksSubscriber is false for the default exchange, on which a key names a queue that must exist.
func lacksSubscriber(row *store.Row, err error) bool {
	return row.Destination != "" && errors.Is(err, optional.ErrNoSubscriber)
}

// worseError returns whichever error decides the row's outcome.
func worseError(a, b error) error {
	x, _ := classifyPublishError(a)
	y, _ := classifyPublishError(b)
	if y > x {
		return b
	}
	return a
}

// decide chooses what to record for a row, given its route, which of its keys are confirmed and the worst error of the
// others. No other code makes this choice.
func decide(route Route, row *store.Row, confirmed uint32, err error) store.Outcome {
	effect, class := classifyPublishError(err)
	if effect == effectPartly && row.Leave { // another try could be a duplicate
		effect = effectUnknown
		class = store.ClassUnknown
		err = fmt.Errorf("%w, and other queues may have the message", err)
	}
	o := store.Outcome{ID: row.ID, Confirmed: confirmed, Class: class}
	if err != nil && class != store.ClassNone {
		o.Error = storableErrorText(err)
	}
	switch effect {
	case effectDone:
		o.State = store.Published
	case effectFailed:
		o.State = store.Failed
	case effectRefused, effectPartly:
		// so that the next try is marked
		o.Refused = true
		o.Unknown = effect == effectPartly
		o.State = store.Pending
		o.Wait = refusalWait(row)
		if row.Refusals+1 >= route.Refusals {
			o.State = store.Failed
			o.Wait = 0
			o.Error = storableErrorText(fmt.Errorf("refused %d times: %w", row.Refusals+1, err))
		}
	case effectUnknown:
		o.Unknown = !errors.Is(err, errInDoubt) // that one is counted already
		o.State = store.Pending
		o.Wait = repeatWait(row.Unknowns)
		if row.Leave {
			o.State = store.Failed
			o.Wait = 0
			o.Error += store.Doubt
		}
	default:
		o.State = store.Pending
	}
	if o.State == store.Failed {
		return failedOutcome(route, row, o)
	}
	return o
}

// failedOutcome completes the outcome of a row that fails.
func failedOutcome(route Route, row *store.Row, o store.Outcome) store.Outcome {
	if o.Class != store.ClassUnknown && (o.Unknown || row.Unknowns > 0 || o.Confirmed != 0) {
		o.Error += ". But it was sent, and some queues may have it"
	}
	o.Holds = route.Strict && o.Class != store.ClassExpired // it could never be published
	return o
}

// refusalWait returns the delay before a refused row is retried. It ends at the row's expiry at the
// latest, because the row blocks its ordering key until a relay sees that it has expired.
func refusalWait(row *store.Row) time.Duration {
	delay := wait.Backoff(row.Refusals, minRefusalWait, maxRefusalWait)
	if row.Expires.IsZero() {
		return delay
	}
	return min(delay, max(time.Until(row.Expires), minRefusalWait))
}

// repeatWait allows the first repetition at once and spaces out later ones, so that a broker that never answers is not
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
