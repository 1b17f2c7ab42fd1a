package sidecar

import (
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
)

func TestHealthProbe_wants_2xx_and_shows_no_secret(t *testing.T) {
	t.Parallel()
	var status atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Location", "/login")
		w.WriteHeader(int(status.Load()))
		_, _ = io.WriteString(w, "postgres://app:hunter2@db")
	}))
	defer server.Close()
	var log strings.Builder
	probe, err := HealthProbe(server.URL+"/health?token=hunter2", slog.New(slog.NewTextHandler(&log, nil)))
	if err != nil {
		t.Fatal(err)
	}
	for _, code := range []int32{200, 503, 503, 204, 302, 404} {
		status.Store(code)
		if err := probe(t.Context()); (err == nil) != (code < 300) {
			t.Errorf("%d: %v", code, err)
		}
	}
	server.Close()
	if probe(t.Context()) == nil {
		t.Error("a closed port is healthy")
	}
	if said := log.String(); strings.Contains(said, "hunter2") || strings.Count(said, "\n") != 4 {
		t.Errorf("want a line for each change, without the secret:\n%s", said)
	}
}
