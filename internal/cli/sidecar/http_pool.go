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

// connectionPool gives each call a connection of its own. The pool of one http.Transport can neither drop a
// certain connection nor promise a new one.
type connectionPool struct {
	maxIdle int // connections that stay open between calls

	mu   sync.Mutex
	idle []*connection
}

// take returns the connection that was used last: the server is least likely to close it.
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
	reusable bool
}

func newClient() *http.Client {
	return &http.Client{
		Transport: http.DefaultTransport.(*http.Transport).Clone(),
		// A redirected POST becomes a GET without a body: a success of that
		// says nothing about the message.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

func (c *connection) do(req *http.Request) (*http.Response, error) {
	resp, err := c.client.Do(req)
	// After an unhandled exception, uvicorn answers 500 and then closes without notice.
	c.reusable = err == nil && resp.StatusCode < http.StatusInternalServerError
	return resp, err
}

// post sends req, which has this body. sent is false if the endpoint cannot have seen it.
//
// A server may close a kept connection just as a request sets out. From here that looks
// like a crash, so the request goes out once more on a new connection, and that counts.
func (c *connection) post(req *http.Request, body []byte) (resp *http.Response, sent bool, err error) {
	ctx := req.Context()
	var first requestTrace
	resp, err = c.do(req.WithContext(first.trace(ctx)))
	if ctx.Err() != nil || !first.hitStaleConnection(resp, err) {
		return resp, !first.connecting.Load(), err
	}
	if err == nil {
		_ = resp.Body.Close()
	}
	c.client.CloseIdleConnections()
	c.client = newClient()
	again := req.Clone(ctx)
	if len(body) > 0 {
		again.Body = io.NopCloser(bytes.NewReader(body))
	}
	again.Header.Set("Holdfast-Redelivered", "true")
	resp, err = c.do(again)
	return resp, true, err // if nobody is there now, the first request may have ended the service
}

// requestTrace records how far a request has got.
type requestTrace struct{ connecting, reused, answered atomic.Bool }

func (p *requestTrace) trace(ctx context.Context) context.Context {
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GetConn: func(string) { p.connecting.Store(true) },
		GotConn: func(c httptrace.GotConnInfo) {
			p.connecting.Store(false)
			p.reused.Store(c.Reused)
		},
		GotFirstResponseByte: func() { p.answered.Store(true) },
	})
}

// hitStaleConnection reports whether the server may have given up the connection before the request.
func (p *requestTrace) hitStaleConnection(resp *http.Response, err error) bool {
	switch {
	case p.connecting.Load() || !p.reused.Load():
		return false
	case err != nil:
		return !p.answered.Load()
	}
	return resp.StatusCode == http.StatusRequestTimeout && resp.Close
}
