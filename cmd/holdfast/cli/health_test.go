package cli

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
)

func TestHealth_asks_a_running_process(t *testing.T) {
	t.Parallel()
	var down atomic.Bool
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if down.Load() || r.URL.Path != "/health/ready" {
			w.WriteHeader(http.StatusServiceUnavailable)
			_, _ = io.WriteString(w, "the broker is down")
		}
	}))
	defer server.Close()
	f := newFake(t)
	f.env.Getenv = func(name string) string {
		return map[string]string{cmdutil.ListenVariable: strings.TrimPrefix(server.URL, "http://127.0.0.1")}[name]
	}
	f.want(f.run("health"), cmdutil.ExitOK, "ready")
	f.want(f.run("health", "--listen", "127.0.0.1:1"), cmdutil.ExitIncomplete, "nobody answers at 127.0.0.1:1")
	f.want(f.run("health", "--listen", "u:secret@h"), cmdutil.ExitUsage, "a host and a port")
	down.Store(true)
	f.want(f.run("health"), cmdutil.ExitIncomplete, "not ready (503): the broker is down")
}

func TestEveryCommandThatListensTakesTheVariable(t *testing.T) {
	t.Parallel()
	env := Env{Getenv: func(name string) string { return map[string]string{cmdutil.ListenVariable: "127.0.0.1:7"}[name] }}
	for command, flag := range map[string]string{"serve": "listen", "consume": "listen", "relay": "listen"} {
		cmd, _, _ := NewRoot(env).Find([]string{command})
		if err := env.ApplyListenVariable(cmd); err != nil || cmd.Flag(flag).Value.String() != "127.0.0.1:7" {
			t.Errorf("%s listens on %q: %v", command, cmd.Flag(flag).Value, err)
		}
	}
}
