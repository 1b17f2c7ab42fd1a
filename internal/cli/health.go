package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/holdfast-mq/holdfast/internal/terminal"
)

// healthServer serves what a consumer knows of itself.
type healthServer struct {
	server *http.Server
	ended  chan struct{}
	url    string
}

// startHealth serves h on addr; an empty one serves nothing.
func startHealth(addr string, handler http.Handler, logger *slog.Logger) (*healthServer, error) {
	if addr == "" {
		return nil, nil
	}
	return startServer("--health-addr", "/health and /metrics", addr, handler, logger)
}

// startServer serves handler on addr, which flag gave. what names it in the log.
func startServer(flag, what, addr string, handler http.Handler, logger *slog.Logger) (*healthServer, error) {
	listener, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", flag, err)
	}
	h := &healthServer{
		server: &http.Server{Handler: handler, ReadHeaderTimeout: 5 * time.Second, IdleTimeout: time.Minute},
		ended:  make(chan struct{}), url: "http://" + listener.Addr().String() + "/",
	}
	logger.Info("holdfast: serving "+what, "address", listener.Addr().String())
	go func() {
		defer close(h.ended)
		if err := h.server.Serve(listener); err != http.ErrServerClosed {
			logger.Error("holdfast: no longer serving "+what, "error", err)
		}
	}()
	return h, nil
}

func (h *healthServer) stop() {
	if h == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	if h.server.Shutdown(ctx) != nil {
		_ = h.server.Close()
	}
	<-h.ended
}

func writeJSON(w http.ResponseWriter, code int, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(code)
	_ = json.NewEncoder(terminal.JSON(w)).Encode(v) // the client is gone, and it was its answer
}
