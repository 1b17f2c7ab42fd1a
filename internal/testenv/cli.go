package testenv

import (
	"context"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"
)

// CLI runs holdfast as an operator does.
type CLI struct {
	T        testing.TB
	Patience time.Duration // for a command to end

	// Command adds the test's folder, variables and flags. It must use [exec.CommandContext].
	Command func(ctx context.Context, args ...string) *exec.Cmd
}

// Try returns all that a command prints, and its exit code.
func (c CLI) Try(args ...string) (out string, code int) {
	ctx, cancel := context.WithTimeout(c.T.Context(), c.Patience)
	defer cancel()
	cmd := c.Command(ctx, args...)
	text, _ := cmd.CombinedOutput() // the code says it
	return string(text), cmd.ProcessState.ExitCode()
}

// Run wants an exit code, and each of the texts in the output. A text after "!" must not be there.
func (c CLI) Run(code int, args []string, texts ...string) {
	c.T.Helper()
	out, got := c.Try(args...)
	c.T.Logf("holdfast %s\n%s", args, out)
	if got != code {
		c.T.Fatalf("exit code %d, not %d", got, code)
	}
	out = strings.Join(strings.Fields(out), " ")
	for _, text := range texts {
		if bare, absent := strings.CutPrefix(text, "!"); strings.Contains(out, bare) == absent {
			c.T.Errorf("holdfast %s does not fit %q", args, text)
		}
	}
}

// Start runs a command until stop is called or the test ends.
func (c CLI) Start(args ...string) (stop func()) {
	c.T.Helper()
	ctx, cancel := context.WithCancel(c.T.Context())
	cmd := c.Command(ctx, args...)
	cmd.Stderr = c.T.Output()
	cmd.WaitDelay = c.Patience
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	stop = sync.OnceFunc(func() {
		cancel()
		_ = cmd.Wait() // it reports the cancellation
	})
	c.T.Cleanup(stop)
	if err := cmd.Start(); err != nil {
		c.T.Fatal(err)
	}
	return stop
}
