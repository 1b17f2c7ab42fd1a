package sidecar

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/internal/consumer/handlercall"
)

// programFixture plays the program.
type programFixture struct {
	*Program
	t      *testing.T
	lines  *json.Decoder
	stdout *io.PipeWriter
}

func newProgramFixture(t *testing.T) programFixture { return startProgramFixture(t, ProgramConfig{}) }

func startProgramFixture(t *testing.T, cfg ProgramConfig) programFixture {
	input, stdout := io.Pipe()
	stdin, output := io.Pipe()
	p, _, err := NewProgram(io.MultiReader(strings.NewReader("{}\n"), input), output)
	if err != nil {
		t.Fatal(err)
	}
	finish := p.Start(cfg)
	t.Cleanup(func() { finish() })
	t.Cleanup(func() { _ = errors.Join(stdout.Close(), stdin.Close()) })
	return programFixture{Program: p, t: t, lines: json.NewDecoder(stdin), stdout: stdout}
}

func (f programFixture) begin(ctx context.Context) <-chan error {
	result := make(chan error, 1)
	go func() {
		_, err := f.Queue(ProgramQueueConfig{Concurrency: 1, Timeout: time.Minute, Stopping: f.Ended()}).Handle(ctx, message())
		result <- err
	}()
	return result
}

func (f programFixture) next() (line map[string]any) {
	if err := f.lines.Decode(&line); err != nil {
		f.t.Fatal(err)
	}
	return line
}

// nextID returns the id of the next message, or of the next cancellation.
func (f programFixture) nextID() string {
	var line struct {
		Cancel   string
		Messages [1]struct{ ID string }
	}
	if err := f.lines.Decode(&line); err != nil {
		f.t.Fatal(err)
	}
	return line.Cancel + line.Messages[0].ID
}

func (f programFixture) say(line, id string) {
	_, _ = fmt.Fprintln(f.stdout, strings.ReplaceAll(line, "ID", id))
}

func TestProgram_after_a_timeout_only_a_success_counts(t *testing.T) {
	for answer, want := range map[string]string{"done": "done", "discard": "retry", "": "retry"} {
		synctest.Test(t, func(t *testing.T) {
			f := newProgramFixture(t)
			result := f.begin(t.Context())
			id := f.nextID()
			f.say(`{"cancelled":"ID"}`, f.nextID())
			f.say(`{"id":"ID","verdict":"`+answer+`"}`, id)
			if err := <-result; verdictOf(err) != want {
				t.Errorf("after %q: %v", answer, err)
			}
			if n, err := f.Unanswered(); n != 0 || err != nil {
				t.Errorf("%d calls are left, %v", n, err)
			}
		})
	}
}

func TestProgram_that_is_stuck_leaves_its_message_unsettled_and_gets_no_other(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newProgramFixture(t)
		result := f.begin(t.Context())
		id := f.nextID()
		time.Sleep(time.Hour)
		if n, err := f.Unanswered(); n != 1 || !errors.Is(err, ErrProgramStuck) || len(result) > 0 {
			t.Errorf("%d calls are left, %v", n, err)
		}
		if err := <-f.begin(t.Context()); !errors.Is(err, handlercall.ErrNotStarted) {
			t.Errorf("the next message: %v", err)
		}
		f.say(`{"id":"ID","verdict":"done"}`, id)
	})
}

func TestProgram_runs_a_message_near_the_crash_limit_alone(t *testing.T) {
	f := newProgramFixture(t)
	for ctx, shares := range map[context.Context]bool{t.Context(): true, handlercall.AsNearCrashLimit(t.Context()): false} {
		result := f.begin(ctx)
		id := f.nextID()
		if f.isolation.TryRLock() != shares {
			t.Fatalf("another call may begin: %v", !shares)
		}
		if shares {
			f.isolation.RUnlock()
		}
		f.say(`{"id":"ID","verdict":"done"}`, id)
		if err := <-result; err != nil {
			t.Error(err)
		}
	}
}
