package sidecar

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/internal/connection/address"
)

const (
	// maxReply bounds a reply, which is kept in memory.
	maxReply = 16 << 20

	// maxDrain is how much of an unused response body is read, so that its connection can be used again.
	maxDrain = 64 << 10

	// drainTime limits the time for that read, because some responses never end.
	drainTime = time.Second

	// maxErrorBody is how much of a failure's response is read, to quote its beginning and its end in the error.
	maxErrorBody = 1 << 20
)

// HTTPConfig says where messages are posted.
type HTTPConfig struct {
	// URL is an http or https URL.
	URL string

	// Concurrency is how many requests run at once, and so how many
	// connections are kept open.
	Concurrency int

	// HoldsRefused changes the verdict for a 429 or 503 without Retry-After from busy to hold, so that the message
	// waits for as long as --hold says. It is set if the user has given that flag.
	HoldsRefused bool

	// Reply sends the body of a successful response as the reply, if the message has a reply address.
	Reply bool

	// Token is sent in the header Holdfast-Token, so that the service can tell the sidecar from other
	// callers. It may be empty.
	Token string
}

// TokenVariable is the environment variable from which both the sidecar and the service read [HTTPConfig].Token.
const TokenVariable = "HOLDFAST_SIDECAR_TOKEN"

var validToken = regexp.MustCompile(`^[!-~]{16,256}$`) // printable ASCII, without spaces

// HTTP returns a handler that posts each message to an endpoint, whose response gives the verdict. If the endpoint is
// unreachable, the handler's error makes the consumer pause until the endpoint is back.
func HTTP(cfg HTTPConfig) (Handler, error) {
	u, err := parseURL(cfg.URL)
	switch {
	case err != nil:
		return nil, fmt.Errorf("sidecar: %w", err)
	case cfg.Token != "" && !validToken.MatchString(cfg.Token):
		return nil, errors.New(TokenVariable + " must have 16 to 256 ASCII characters, without spaces or a line end")
	}
	e := &endpoint{url: u, token: cfg.Token, holdsRefused: cfg.HoldsRefused, reply: cfg.Reply, conns: connectionPool{maxIdle: max(cfg.Concurrency, 1)}}
	return e.handle, nil
}

func parseURL(text string) (string, error) {
	u, err := address.Parse(text)
	switch {
	case err != nil:
		return "", fmt.Errorf("the URL: %w", err)
	case u.Scheme != "http" && u.Scheme != "https", u.Host == "":
		return "", errors.New("the URL must begin with http:// or https:// and name a host")
	}
	return u.String(), nil
}

// endpoint is the handler that [HTTP] returns. Its fields come from [HTTPConfig].
type endpoint struct {
	url          string
	token        string
	holdsRefused bool
	reply        bool
	conns        connectionPool

	// needsPing is set when a request has got no response, or a gateway error, so that the service may be down. That
	// call counts as a failure, because its message may have crashed the service. The next call pings before it sends,
	// so that its message is not blamed too.
	needsPing atomic.Bool
}

func (e *endpoint) handle(ctx context.Context, m *holdfast.Message) (*holdfast.Reply, error) {
	if e.needsPing.Load() {
		if err := e.ping(ctx); err != nil {
			return nil, holdfast.Await(err, e.ping)
		}
		e.needsPing.Store(false)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, e.url, bytes.NewReader(m.Body))
	if err != nil {
		return nil, hold.outcome(withoutURL(err), 0)
	}
	setHeaders(req.Header, m)
	for name, value := range traceOf(ctx) {
		req.Header.Set(name, value)
	}
	if e.token != "" {
		req.Header.Set("Holdfast-Token", e.token)
	}
	conn := e.conns.take()
	defer e.conns.put(conn)
	resp, sent, err := conn.post(req, m.Body)
	switch {
	case err != nil && !sent: // the message is not to blame
		return nil, holdfast.Await(requestError(ctx, err), e.ping)
	case err != nil:
		return nil, e.noResponseError(ctx, err)
	}
	defer drainAndClose(resp, cancel)
	return e.readResponse(ctx, m, resp)
}

// drainAndClose reads the rest of a response, so that its connection can be used again, and gives up on one that
// does not end.
func drainAndClose(resp *http.Response, cancel context.CancelFunc) {
	if resp.Body == http.NoBody {
		return
	}
	defer time.AfterFunc(drainTime, cancel).Stop()
	_, _ = io.CopyN(io.Discard, resp.Body, maxDrain)
	_ = resp.Body.Close()
}

// noResponseError returns the error for a message that was sent and got no response. If we have stopped waiting, that
// is an ordinary retry. Otherwise the connection has broken, and the message is suspected of crashing the service.
func (e *endpoint) noResponseError(ctx context.Context, err error) error {
	e.needsPing.Store(true)
	if ctx.Err() != nil {
		return holdfast.Retry(requestError(ctx, err))
	}
	return holdfast.Suspect(withoutURL(err))
}

// ping checks that the endpoint is up with an OPTIONS request, which changes nothing. Any response counts,
// except a gateway error.
func (e *endpoint) ping(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodOptions, e.url, nil)
	if err != nil {
		return withoutURL(err)
	}
	req.Header.Set("User-Agent", "holdfast")
	conn := e.conns.take()
	defer e.conns.put(conn)
	resp, err := conn.do(req)
	if err != nil {
		return requestError(ctx, err)
	}
	defer drainAndClose(resp, cancel)
	if isGatewayStatus(resp.StatusCode) {
		return e.statusError(resp)
	}
	return nil
}

// outcomeOf turns a response into the handler's error, which is nil for the verdict done. The header Holdfast-Verdict
// overrides the status. After a gateway error without that header, the next call pings first.
func (e *endpoint) outcomeOf(resp *http.Response) error {
	v, verdictHeader := verdictForStatus(resp.StatusCode), resp.Header.Get("Holdfast-Verdict")
	if verdictHeader != "" {
		var err error
		if v, err = parseVerdict(verdictHeader); err != nil {
			// Retry, even with a 2xx: the service may have meant a failure, and "done" would lose the message.
			return retry.outcome(fmt.Errorf("the header Holdfast-Verdict: %w", err), 0)
		}
	} else if isGatewayStatus(resp.StatusCode) {
		e.needsPing.Store(true)
	}
	if v == done {
		return nil
	}
	err := holdfast.InGroup(e.statusError(resp), resp.Header.Get("Holdfast-Group"))
	if verdictHeader == "" || resp.StatusCode == http.StatusTooManyRequests {
		err = withStatusHint(err, resp.StatusCode)
	}
	wait, hasRetryAfter := retryAfter(resp.Header.Get("Retry-After"), time.Now())
	switch {
	case v != busy:
	case hasRetryAfter:
		wait = max(wait, time.Millisecond) // 0 would mean that there is no header
	case verdictHeader == "" && e.holdsRefused:
		v = hold
	}
	return v.outcome(err, wait)
}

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

// requestError says why a request got no response, without the URL, which may carry a token.
func requestError(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return fmt.Errorf("no answer: %w", cancelReason(ctx))
	}
	return withoutURL(err)
}

func withoutURL(err error) error {
	var withURL *url.Error
	if errors.As(err, &withURL) {
		return withURL.Err
	}
	return err
}

// statusError returns an error with the response's status and an excerpt of its body.
func (e *endpoint) statusError(resp *http.Response) error {
	text, _ := io.ReadAll(io.LimitReader(resp.Body, maxErrorBody))
	if e.token != "" { // a framework's debug page may quote the request's headers, with the token
		text = bytes.ReplaceAll(text, []byte(e.token), []byte("[hidden]"))
	}
	var body excerpt
	_, _ = body.Write(text)
	status := strings.TrimSpace(fmt.Sprintf("HTTP %d %s", resp.StatusCode, http.StatusText(resp.StatusCode)))
	return withOutput(typedError{errors.New(status), fmt.Sprintf("HTTP %d", resp.StatusCode)}, body.text())
}

// setHeaders describes m in request headers. It leaves out fields that HTTP cannot carry, such as a
// control character in a value or a space in a name: the request would be refused for ever.
func setHeaders(h http.Header, m *holdfast.Message) {
	set := func(name, value string) {
		if validName(name) && validValue(value) {
			h.Set(name, value)
		}
	}
	set("User-Agent", "holdfast")
	if m.ContentType != "" {
		set("Content-Type", m.ContentType)
	}
	if m.ContentEncoding != "" {
		set("Content-Encoding", m.ContentEncoding)
	}
	for _, f := range metadataOf(m) {
		set("Holdfast-"+f.name, f.value)
	}
	for _, f := range cloudEventHeaders(m) {
		set(f.name, f.value)
	}
	for _, f := range headersOf(m, survivesHTTP) {
		set("Holdfast-Header-"+f.name, f.value)
	}
	describeBody(h, m.Body)
}

// validName reports whether s is a token of RFC 9110.
func validName(s string) bool {
	return s != "" && strings.IndexFunc(s, func(r rune) bool {
		isAlphanumeric := r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9'
		return !isAlphanumeric && !strings.ContainsRune("!#$%&'*+-.^_`|~", r)
	}) < 0
}

// validValue reports whether s has no control character but the tab.
func validValue(s string) bool {
	return strings.IndexFunc(s, func(r rune) bool { return r < ' ' && r != '\t' || r == 0x7f }) < 0
}

// survivesHTTP reports whether an HTTP header can carry value. HTTP would trim a value of only spaces and tabs to
// nothing, and such a value may be binary data, such as the single byte 9.
func survivesHTTP(value string) bool {
	return validValue(value) && (value == "" || strings.Trim(value, " \t") != "")
}
