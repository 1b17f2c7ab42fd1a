package sidecar

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"net/http/httptrace"
	"sync"
	"sync/atomic"
)

// connectionPool gives each call an HTTP client with a connection of its own. The sidecar must be able to drop one
// particular connection, and to repeat a request on a new one. The pool of a shared http.Transport offers neither.
type connectionPool struct {
	maxIdle int // how many connections stay open between calls

	mu   sync.Mutex
	idle []*connection
}

// take returns the idle connection that was used last, because the server is least likely to close that one. Without an
// idle connection, it returns a new one.
func (p *connectionPool) take() *connection {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.idle) == 0 {
		return &connection{client: newClient()}
	}
	c := p.idle[len(p.idle)-1]
	p.idle = p.idle[:len(p.idle)-1]
	return c
}

// put takes c back, after the body of its response was closed.
func (p *connectionPool) put(c *connection) {
	p.mu.Lock()
	keep := c.reusable && len(p.idle) < p.maxIdle
	if keep {
		p.idle = append(p.idle, c)
	}
	p.mu.Unlock()
	if !keep {
		c.client.CloseIdleConnections()
	}
}

// connection is a client for one request at a time. It dials when it must.
type connection struct {
	client   *http.Client
	reusable bool // its last request got a response, and no 5xx
}

func newClient() *http.Client {
	return &http.Client{
		Transport: http.DefaultTransport.(*http.Transport).Clone(),
		// Follow no redirect. It can turn the POST into a GET without a body, whose success says nothing about the
		// message.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

func (c *connection) do(req *http.Request) (*http.Response, error) {
	resp, err := c.client.Do(req)
	// After an unhandled exception, Python's server uvicorn answers 500 and then closes the connection without notice.
	c.reusable = err == nil && resp.StatusCode < http.StatusInternalServerError
	return resp, err
}

// post sends req, and needs its body in order to repeat it. sent is false if the endpoint cannot have seen the request.
//
// A server may close an idle connection just as a request is written to it. That looks as if the message had crashed
// the service. So post sends the request once more on a new connection, and returns the second result.
func (c *connection) post(req *http.Request, body []byte) (resp *http.Response, sent bool, err error) {
	ctx := req.Context()
	var firstTry requestTrace
	resp, err = c.do(req.WithContext(firstTry.attachTo(ctx)))
	if ctx.Err() != nil || !firstTry.hitStaleConnection(resp, err) {
		gotNoConnection := firstTry.connecting.Load()
		return resp, !gotNoConnection, err
	}
	if err == nil {
		_ = resp.Body.Close()
	}
	c.client.CloseIdleConnections()
	c.client = newClient()
	secondReq := req.Clone(ctx)
	if len(body) > 0 {
		secondReq.Body = io.NopCloser(bytes.NewReader(body))
	}
	secondReq.Header.Set("Holdfast-Redelivered", "true")
	resp, err = c.do(secondReq)
	// It counts as sent even if the new connection has failed, because the first request may have crashed the service.
	return resp, true, err
}

// requestTrace records how far a request has got.
type requestTrace struct {
	connecting atomic.Bool // it has asked for a connection, and not got one
	reused     atomic.Bool // its connection has carried an earlier request
	answered   atomic.Bool // the first byte of a response has arrived
}

// attachTo returns a context whose request records its progress in t.
func (t *requestTrace) attachTo(ctx context.Context) context.Context {
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GetConn: func(string) { t.connecting.Store(true) },
		GotConn: func(c httptrace.GotConnInfo) {
			t.connecting.Store(false)
			t.reused.Store(c.Reused)
		},
		GotFirstResponseByte: func() { t.answered.Store(true) },
	})
}

// hitStaleConnection reports whether the server may have closed the connection as idle, before it read the request. A
// server does that silently, or with a 408.
func (t *requestTrace) hitStaleConnection(resp *http.Response, err error) bool {
	switch {
	case t.connecting.Load() || !t.reused.Load():
		return false
	case err != nil:
		return !t.answered.Load()
	}
	return resp.StatusCode == http.StatusRequestTimeout && resp.Close
}
