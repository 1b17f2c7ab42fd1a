package sidecar

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"sync"
	"time"
)

const healthTimeout = 5 * time.Second

// HealthProbe asks a service's own health URL. It logs when the answer turns bad, so that a wrong URL shows.
func HealthProbe(url string, logger *slog.Logger) (Probe, error) {
	parsed, err := parseURL(url)
	if err != nil {
		return nil, err
	}
	return (&healthEndpoint{url: parsed, logger: logger}).probe, nil
}

type healthEndpoint struct {
	url    string
	logger *slog.Logger
	conns  connectionPool // keeps none: a server with one thread would wait on an idle connection

	mu         sync.Mutex
	lastStatus int // -1 for no answer
}

func (h *healthEndpoint) probe(ctx context.Context) error {
	status, err := h.get(ctx)
	if ctx.Err() != nil {
		return err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if err != nil && status != h.lastStatus {
		h.logger.Warn("holdfast: the health URL does not answer with 2xx", "error", err)
	}
	h.lastStatus = status
	return err
}

// get takes a redirect for a failure, because a login page says nothing about health. It leaves the body out of the error:
// health pages list connection strings.
func (h *healthEndpoint) get(ctx context.Context) (status int, err error) {
	ctx, cancel := context.WithTimeout(ctx, healthTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, h.url, nil)
	if err != nil {
		return -1, withoutURL(err)
	}
	req.Header.Set("User-Agent", "holdfast")
	conn := h.conns.take()
	defer h.conns.put(conn)
	resp, err := conn.do(req)
	if err != nil {
		return -1, withoutURL(err)
	}
	defer drainAndClose(resp, cancel)
	if resp.StatusCode/100 != 2 {
		err = fmt.Errorf("HTTP %d %s", resp.StatusCode, http.StatusText(resp.StatusCode))
	}
	return resp.StatusCode, err
}
