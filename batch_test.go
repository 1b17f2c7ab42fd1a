package holdfast

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
)

func TestResultsHasTheErrorOfEachMessage(t *testing.T) {
	declined, lost := errors.New("declined"), errors.New("connection lost")
	for returned, want := range map[error][]error{nil: {nil, declined}, lost: {lost, lost}} {
		got := BatchHandler(func(ctx context.Context, batch []*Message) error {
			Fail(ctx, batch[0], nil)
			Fail(ctx, batch[1], declined)
			Fail(ctx, batch[1], errors.New("a second mark"))
			return returned
		}).Results(t.Context(), []*Message{{}, {}})
		if !errors.Is(got[0], want[0]) || !errors.Is(got[1], want[1]) || !errors.Is(got[1], declined) {
			t.Errorf("after %v: got %v, want %v", returned, got, want)
		}
	}
}

func TestAMarkWithoutEffectIsLogged(t *testing.T) {
	var log strings.Builder
	defer slog.SetDefault(slog.Default())
	slog.SetDefault(slog.New(slog.NewTextHandler(&log, nil)))
	failure := errors.New("a secret")
	markLate := func(id string, returned error) {
		var mark func()
		BatchHandler(func(ctx context.Context, batch []*Message) error {
			mark = func() { Fail(ctx, batch[0], failure) }
			return returned
		}).Results(t.Context(), []*Message{{ID: id}})
		mark()
	}
	markLate("done", nil)
	markLate("failed", context.DeadlineExceeded) // it runs again anyway
	Fail(t.Context(), &Message{ID: "outside"}, failure)
	for text, want := range map[string]bool{"id=done": true, "id=outside": true, "id=failed": false, "a secret": false} {
		if strings.Contains(log.String(), text) != want {
			t.Errorf("%q in the log: want %v, got\n%s", text, want, &log)
		}
	}
}
