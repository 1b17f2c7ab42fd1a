//go:build unix

package sidecar

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"
)

// Behind sudo, a worker belongs to another user.
func TestProcess_that_may_not_be_killed_is_left_behind(t *testing.T) {
	alive, kill := context.WithCancelCause(context.Background())
	defer kill(nil)
	stdout, theirs, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer closeAll(theirs)
	cmd := exec.CommandContext(alive, "sleep", "3600")
	cmd.Stdout, cmd.Cancel = theirs, func() error { return syscall.EPERM }
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = cmd.Process.Kill() }()
	var log strings.Builder
	p := &process{log: slog.New(slog.NewTextHandler(&log, nil)), kill: kill, exited: make(chan struct{})}
	go p.watch(alive, cmd, stdout, nil)

	kill(errTimeout)
	select {
	case <-p.exited:
	case <-time.After(time.Minute):
		t.Fatal("its message, its queue and a stop would wait for ever")
	}
	if !errors.Is(p.err, errTimeout) {
		t.Errorf("it ended with %v", p.err)
	}
	if !strings.Contains(log.String(), "cannot be killed") {
		t.Errorf("the log does not say that it still runs: %s", log.String())
	}
}
