package sidecar

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"sync"
)

// HealthProbe returns a probe that asks a service's own health URL, and passes on a 2xx. It logs each failure that
// differs from the previous answer, so that a wrong URL shows.
func HealthProbe(url string, logger *slog.Logger) (Probe, error) {
	parsed, err := checkedHTTPURL(url)
	if err != nil {
		return nil, err
	}
	h := &healthEndpoint{url: parsed, logger: logger}
	h.limiter.run = h.get
	return h.probe, nil
}

type healthEndpoint struct {
	url    string
	logger *slog.Logger

	// conns keeps no idle connection, because that would tie up a server with only one thread.
	conns connectionPool

	limiter checkLimiter

	mu         sync.Mutex
	lastStatus healthStatusError // of the last check; 0 for a success, or statusNoAnswer
}

// healthStatusError is the status of a response that is not 2xx.
type healthStatusError int

// statusNoAnswer is recorded for a check that has failed without a response.
const statusNoAnswer healthStatusError = -1

func (e healthStatusError) Error() string {
	return fmt.Sprintf("HTTP %d %s", int(e), http.StatusText(int(e)))
}

func (h *healthEndpoint) probe(ctx context.Context) error {
	err := h.limiter.check(ctx)
	if ctx.Err() != nil { // the caller has given up, which is nothing to log
		return err
	}
	status, answered := errors.AsType[healthStatusError](err)
	if err != nil && !answered {
		status = statusNoAnswer
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if err != nil && status != h.lastStatus {
		h.logger.Warn("holdfast: the health URL does not answer with 2xx", "error", err)
	}
	h.lastStatus = status
	return err
}

// get makes one check. A redirect is a failure, because a login page says nothing about health. The error leaves out
// the response's body, because health pages may list connection strings.
func (h *healthEndpoint) get(ctx context.Context) error {
	// The timeout is long, because hanging up would not end the service's own query, and the next check would add
	// another.
	ctx, cancel := context.WithTimeout(ctx, hungCheckAfter)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, h.url, nil)
	if err != nil {
		return withoutURL(err)
	}
	req.Header.Set("User-Agent", "holdfast")
	conn := h.conns.take()
	defer h.conns.put(conn)
	resp, err := conn.do(req)
	if err != nil {
		return withoutURL(err)
	}
	defer drainAndClose(resp, cancel)
	if resp.StatusCode/100 != 2 {
		return healthStatusError(resp.StatusCode)
	}
	return nil
}
