package sidecar

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/internal/consumer/handlercall"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
)

// Handler is the handler type of every kind of sidecar. It is a responder's handler; a consumer ignores
// the reply.
type Handler = func(ctx context.Context, m *holdfast.Message) (*holdfast.Reply, error)

// verdict is the service's decision about a message. The set is closed. Workers and the Holdfast-Verdict
// header use these words, except for suspect, which is internal.
type verdict string

const (
	done      verdict = "done"
	retry     verdict = "retry"
	busy      verdict = "busy"
	hold      verdict = "hold"
	outage    verdict = "outage"
	park      verdict = "park"
	malformed verdict = "malformed"
	discard   verdict = "discard"
	suspect   verdict = "suspect"
)

// outcome turns a verdict into a handler's error. A wait of zero is none.
func (v verdict) outcome(err error, wait time.Duration) error {
	switch {
	case v == done:
		return nil
	case v == busy:
		return holdfast.Busy(err, wait)
	case v == hold:
		return holdfast.Hold(err)
	case v == outage:
		return handlercall.WithHint(holdfast.Hold(err), handlercall.Outage)
	case v == park:
		return holdfast.Park(err)
	case v == malformed:
		return holdfast.Malformed(err)
	case v == discard:
		return holdfast.Discard(err)
	case v == suspect:
		return holdfast.Suspect(err)
	case wait > 0:
		return holdfast.RetryAfter(err, wait)
	default:
		return holdfast.Retry(err)
	}
}

var errUnknownVerdict = errors.New("a verdict is done, retry, busy, hold, outage, park, malformed or discard")

// parseVerdict reads a Holdfast-Verdict header, or a worker's word.
func parseVerdict(s string) (verdict, error) {
	switch v := verdict(strings.ToLower(strings.TrimSpace(s))); v {
	case done, retry, busy, hold, outage, park, malformed, discard:
		return v, nil
	default:
		return "", fmt.Errorf("%w, not %.40q", errUnknownVerdict, s)
	}
}

// Help describes verdictForStatus and verdictForExitCode for the help of holdfast consume.
const Help = `HTTP statuses:
  2xx                               done
  400, 415, 422                     malformed
  404, 409, 410, 413, 431           park
  429, 503                          busy: runs again later, after any Retry-After, at no attempt
  other 5xx, 408, 425, a timeout    retry
  anything else                     hold
The header Holdfast-Verdict (done, retry, busy, hold, outage, park, malformed, discard) overrides the status.

Exit codes:
  0                                 done
  65                                park
  66                                malformed
  75, 126, 127                      hold
  anything else                     retry

A worker prints {"ready":true}. Then it reads a line of JSON for each message, and prints
{"id":"the id in that line","verdict":"done"}, or another of the header's words. See docs/consume/workers.md.`

// verdictForStatus maps the status of a response that has no Holdfast-Verdict header.
//
// Some codes are about the message (malformed, park), load (busy) or a transient fault (retry). All others
// point to a misconfigured sidecar: a wrong path or method, a missing token, a redirect to a login page.
// They hold, because the message is not to blame and retries would park the whole queue within minutes.
func verdictForStatus(code int) verdict {
	switch code {
	case http.StatusTooManyRequests, http.StatusServiceUnavailable:
		return busy
	case http.StatusBadRequest, http.StatusUnsupportedMediaType, http.StatusUnprocessableEntity:
		return malformed
	case http.StatusNotFound, http.StatusConflict, http.StatusGone, http.StatusRequestEntityTooLarge, http.StatusRequestHeaderFieldsTooLarge:
		return park
	case http.StatusBadGateway:
		return suspect // the service behind a proxy gave no answer
	case http.StatusRequestTimeout, http.StatusTooEarly:
		return retry
	}
	switch code / 100 {
	case 2:
		return done
	case 5:
		return retry
	default:
		return hold
	}
}

// withStatusHint tells the consumer whether a refusal comes from a service that works, and whether any handler need have seen the message.
func withStatusHint(err error, code int) error {
	switch code {
	case http.StatusTooManyRequests:
		return handlercall.WithHint(err, handlercall.Throttled)
	case http.StatusServiceUnavailable:
		return handlercall.WithHint(err, handlercall.Unavailable)
	case http.StatusNotFound, http.StatusUnsupportedMediaType:
		return handlercall.WithHint(err, handlercall.WrongRoute)
	}
	return err
}

// isGatewayStatus reports whether a proxy returns this status when its service is down.
func isGatewayStatus(code int) bool {
	return code == http.StatusBadGateway || code == http.StatusServiceUnavailable || code == http.StatusGatewayTimeout
}

// retryAfter reads a Retry-After header, in seconds or as a date. Any other value counts as absent.
func retryAfter(s string, now time.Time) (time.Duration, bool) {
	s = strings.TrimSpace(s)
	if s == "" {
		return 0, false
	}
	if n, err := strconv.ParseInt(s, 10, 32); err == nil {
		return time.Duration(max(n, 0)) * time.Second, true
	}
	at, err := http.ParseTime(s)
	if err != nil {
		return 0, false
	}
	return max(at.Sub(now), 0), true
}

// verdictForExitCode follows sysexits: 65 is bad data, 66 an input that cannot be read, 75 a temporary failure. 126
// and 127 are the shell's for a command that is missing or not executable: the sidecar was set up wrongly,
// and no message is to blame for that.
func verdictForExitCode(code int) verdict {
	switch code {
	case 0:
		return done
	case 65:
		return park
	case 66:
		return malformed
	case 75, 126, 127:
		return hold
	default:
		return retry
	}
}

var (
	errTimeout        = handlercall.WithHint(errors.New("it took longer than --timeout allows"), handlercall.Timeout)
	errLoweredTimeout = fmt.Errorf("%w (%w)", errTimeout, handlercall.ErrTimeoutLowered)
	errLargeReply     = fmt.Errorf("the reply is larger than %d bytes", maxReply)
)

// cancelReason says why we cancelled a call: it timed out, or the sidecar is stopping.
func cancelReason(ctx context.Context) error {
	switch cause := context.Cause(ctx); {
	case errors.Is(cause, context.Canceled):
		return cause
	case errors.Is(cause, handlercall.ErrTimeoutLowered):
		return errLoweredTimeout
	default:
		return errTimeout
	}
}

// typedError names its own type for the failure headers, because its Go type would say nothing.
type typedError struct {
	error
	kind string
}

// HoldfastType is that type.
func (f typedError) HoldfastType() string { return f.kind }

// withText appends the service's output to err.
func withText(err error, text string) error {
	if text == "" {
		return err
	}
	return fmt.Errorf("%w: %s", err, fingerprint.ShortenOutput(err.Error()+": ", text, maxText))
}
