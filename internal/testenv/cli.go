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

// CLI runs the holdfast command in a child process, as an operator does.
type CLI struct {
	T        testing.TB
	Patience time.Duration // how long a command may take to end

	// Command builds the process for these arguments, with the test's folder, variables and flags. It must use
	// [exec.CommandContext].
	Command func(ctx context.Context, args ...string) *exec.Cmd
}

// Try runs a command, and returns its stdout and stderr together, and its exit code.
func (c CLI) Try(args ...string) (out string, code int) {
	ctx, cancel := context.WithTimeout(c.T.Context(), c.Patience)
	defer cancel()
	cmd := c.Command(ctx, args...)
	text, _ := cmd.CombinedOutput() // the exit code shows a failure
	return string(text), cmd.ProcessState.ExitCode()
}

// Run runs a command, and fails the test unless it exits with code and prints each of texts. A text that begins with
// "!" must not be printed. Each run of white space in the output counts as one space.
func (c CLI) Run(code int, args []string, texts ...string) {
	c.T.Helper()
	out, got := c.Try(args...)
	c.T.Logf("holdfast %s\n%s", args, out)
	if got != code {
		c.T.Fatalf("exit code %d, not %d", got, code)
	}
	out = strings.Join(strings.Fields(out), " ")
	for _, text := range texts {
		phrase, mustBeAbsent := strings.CutPrefix(text, "!")
		isAbsent := !strings.Contains(out, phrase)
		if isAbsent != mustBeAbsent {
			c.T.Errorf("holdfast %s does not fit %q", args, text)
		}
	}
}

// Start runs a command in the background, and interrupts it when stop is called or the test ends.
func (c CLI) Start(args ...string) (stop func()) {
	c.T.Helper()
	ctx, cancel := context.WithCancel(c.T.Context())
	cmd := c.Command(ctx, args...)
	cmd.Stderr = c.T.Output()
	cmd.WaitDelay = c.Patience
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	stop = sync.OnceFunc(func() {
		cancel()
		_ = cmd.Wait() // the error is the cancellation itself
	})
	c.T.Cleanup(stop)
	if err := cmd.Start(); err != nil {
		c.T.Fatal(err)
	}
	return stop
}
