package daemon

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"syscall"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/peeruser"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
)

const (
	listenPoll            = 500 * time.Millisecond // how often StartHealthWhenFree tries the address again
	addressInUseOnWindows = syscall.Errno(10048)   // WSAEADDRINUSE
)

// Server is a running HTTP server for health, metrics or the console.
type Server struct {
	server  *http.Server
	ended   chan struct{}
	URL     string
	Address netip.AddrPort
}

// StartHealth serves handler on addr. If addr is empty, it returns a nil Server.
func StartHealth(addr string, handler http.Handler, logger *slog.Logger) (*Server, error) {
	if addr == "" {
		return nil, nil
	}
	return StartServer("--listen", "/health and /metrics", addr, handler, logger)
}

// StartHealthWhenFree is [StartHealth] for one of several processes with the same settings. If another has the address,
// it keeps trying in the background, and so takes over when that process exits.
func StartHealthWhenFree(addr string, handler http.Handler, logger *slog.Logger) (stop func(), err error) {
	server, err := StartHealth(addr, handler, logger)
	isInUse := errors.Is(err, syscall.EADDRINUSE) || errors.Is(err, addressInUseOnWindows)
	if !isInUse {
		return server.Stop, err // Stop works on a nil server too
	}
	logger.Warn("holdfast: another process has the address of listen; this one takes over when it is free", "address", addr)
	ctx, cancel := context.WithCancel(context.Background())
	var waiting sync.WaitGroup
	waiting.Go(func() {
		for server == nil && wait.Sleep(ctx, listenPoll) {
			server, _ = StartHealth(addr, handler, logger) // the warning above covers each further failure
		}
	})
	return func() {
		cancel()
		waiting.Wait()
		server.Stop()
	}, nil
}

// StartServer serves handler on addr in the background. For errors and the log, flag names the flag that has given
// addr, and what says what is served.
func StartServer(flag, what, addr string, handler http.Handler, logger *slog.Logger) (*Server, error) {
	listener, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", flag, err)
	}
	s := &Server{
		server: &http.Server{Handler: handler, ReadHeaderTimeout: 5 * time.Second, IdleTimeout: time.Minute, ConnContext: peeruser.ConnContext},
		ended:  make(chan struct{}), URL: "http://" + listener.Addr().String() + "/",
		Address: listener.Addr().(*net.TCPAddr).AddrPort(),
	}
	logger.Info("holdfast: serving "+what, "address", listener.Addr().String())
	go func() {
		defer close(s.ended)
		if err := s.server.Serve(listener); err != http.ErrServerClosed {
			logger.Error("holdfast: no longer serving "+what, "error", err)
		}
	}()
	return s, nil
}

// Stop shuts the server down, and gives requests a second to finish. s may be nil.
func (s *Server) Stop() {
	if s == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	if s.server.Shutdown(ctx) != nil {
		_ = s.server.Close()
	}
	<-s.ended
}

// WriteJSON writes v as a response that must not be cached.
func WriteJSON(w http.ResponseWriter, code int, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(code)
	_ = json.NewEncoder(textfmt.TerminalJSON(w)).Encode(v) // fails only if the client is gone
}
