package sidecar

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/internal/consumer/handlercall"
)

const (
	// maxReply bounds the bytes of a reply, which is kept in memory.
	maxReply = 16 << 20

	// maxDrainBytes is how much of an unused response body is read, so that its connection can be used again.
	maxDrainBytes = 64 << 10

	// drainTime limits the time for that read, because some responses never end.
	drainTime = time.Second

	// maxErrorBody is how much of a failure's response is read, to quote its beginning and its end in the error.
	maxErrorBody = 1 << 20
)

// readResponse returns the handler's result: the reply if m asks for one, or the error for the response's verdict.
func (e *endpoint) readResponse(ctx context.Context, m *holdfast.Message, resp *http.Response) (*holdfast.Reply, error) {
	if err := e.outcomeOf(resp); err != nil {
		return nil, err
	}
	if !e.reply || m.ReplyTo == "" {
		return nil, nil
	}
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxReply+1))
	switch {
	case err != nil:
		return nil, e.noResponseError(ctx, fmt.Errorf("the reply: %w", err))
	case len(body) > maxReply:
		return nil, errLargeReply
	}
	return &holdfast.Reply{Body: body, ContentType: resp.Header.Get("Content-Type"), Type: resp.Header.Get("Holdfast-Type")}, nil
}

// outcomeOf turns a response into the handler's error, which is nil for the verdict done. The header Holdfast-Verdict
// overrides the status. After a gateway error without that header, the next call pings first.
func (e *endpoint) outcomeOf(resp *http.Response) error {
	v := verdictForStatus(resp.StatusCode)
	verdictHeader := resp.Header.Get("Holdfast-Verdict")
	if verdictHeader != "" {
		var err error
		if v, err = parseVerdict(verdictHeader); err != nil {
			// Retry, even with a 2xx: the service may have meant a failure, and "done" would lose the message.
			return retry.outcome(fmt.Errorf("the header Holdfast-Verdict: %w", err), noWait)
		}
	} else if isGatewayStatus(resp.StatusCode) {
		e.needsPing.Store(true)
	}
	if v == done {
		return nil
	}
	err := holdfast.InGroup(e.statusError(resp), resp.Header.Get("Holdfast-Group"))
	// With a verdict in the header, the status says nothing about the cause. Only a 429 still shows a working service.
	if verdictHeader == "" || resp.StatusCode == http.StatusTooManyRequests {
		err = withStatusHint(err, resp.StatusCode)
	}
	wait, hasRetryAfter := retryAfter(resp.Header.Get("Retry-After"), time.Now())
	switch {
	case v == busy && hasRetryAfter:
		wait = max(wait, time.Millisecond) // the consumer would take 0 for a missing header
	case v == busy && verdictHeader == "" && e.holdsRefused: // the user has chosen the wait, with --hold
		v = hold
	}
	return v.outcome(err, wait)
}

// statusError returns an error with the response's status and an excerpt of its body.
func (e *endpoint) statusError(resp *http.Response) error {
	text, _ := io.ReadAll(io.LimitReader(resp.Body, maxErrorBody)) // after an error, quote what has arrived
	if e.token != "" {                                             // a framework's debug page may quote the request's headers, with the token
		text = bytes.ReplaceAll(text, []byte(e.token), []byte("[hidden]"))
	}
	var body excerpt
	_, _ = body.Write(text)
	status := strings.TrimSpace(fmt.Sprintf("HTTP %d %s", resp.StatusCode, http.StatusText(resp.StatusCode)))
	return withOutput(typedError{errors.New(status), fmt.Sprintf("HTTP %d", resp.StatusCode)}, body.text())
}

// drainAndClose reads the rest of a response, so that its connection can be used again, and gives up on one that
// does not end.
func drainAndClose(resp *http.Response, cancel context.CancelFunc) {
	if resp.Body == http.NoBody {
		return
	}
	giveUpTimer := time.AfterFunc(drainTime, cancel)
	defer giveUpTimer.Stop()
	_, _ = io.CopyN(io.Discard, resp.Body, maxDrainBytes)
	_ = resp.Body.Close()
}

// withStatusHint adds what a status suggests about the cause of err. The consumer uses that to judge the service: a 429
// comes from one that works, a 503 from one that may be broken, and every message would get a 404 or 415 if the sidecar
// called the wrong URL.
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
func retryAfter(s string, now time.Time) (wait time.Duration, present bool) {
	s = strings.TrimSpace(s)
	if s == "" {
		return 0, false
	}
	if n, err := strconv.ParseInt(s, 10, 32); err == nil || errors.Is(err, strconv.ErrRange) { // then n is the nearest number
		return time.Duration(max(n, 0)) * time.Second, true
	}
	at, err := http.ParseTime(s)
	if err != nil {
		return 0, false
	}
	return max(at.Sub(now), 0), true
}
