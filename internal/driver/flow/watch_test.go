package flow

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

func TestWatch_reads_only_while_that_can_show_something(t *testing.T) {
	for name, c := range map[string]struct {
		read     func(n int64) (Sample, error)
		timeout  time.Duration
		readings int
	}{
		"a backlog": {read: waiting(9), readings: 11},
		"empty":     {read: waiting(0), readings: 1},
		"drained":   {read: func(n int64) (Sample, error) { return Sample{Ready: optional.Counted(3 - n)}, nil }, readings: 4},
		"no consumer": {read: func(int64) (Sample, error) {
			return Sample{Ready: optional.Counted(9), Consumers: optional.Counted(0)}, nil
		}, readings: 1},
		"only a backoff": {read: func(int64) (Sample, error) { return Sample{DelayedOrHeld: 1}, nil }, readings: 11},
		"refused":        {read: func(int64) (Sample, error) { return Sample{}, errors.New("denied") }},
		"little time":    {read: waiting(9), timeout: 4500 * time.Millisecond, readings: 4},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx := t.Context()
				if c.timeout > 0 {
					var cancel context.CancelFunc
					ctx, cancel = context.WithTimeout(ctx, c.timeout)
					defer cancel()
				}
				n, notes := int64(-1), 0
				read := func(context.Context, string) (Sample, error) { n++; return c.read(n) }
				got := Watcher{Sample: read, For: WatchTime, OnWait: func() { notes++ }}.Watch(ctx, []string{"orders"})["orders"]
				if len(got.Samples) != c.readings || (got.Err != nil) != (c.readings == 0) || (notes == 1) != (c.readings > 1) || ctx.Err() != nil {
					t.Errorf("%d readings and %d notes, with %v and %v", len(got.Samples), notes, got.Err, ctx.Err())
				}
			})
		})
	}
}

func waiting(n int64) func(int64) (Sample, error) {
	return func(int64) (Sample, error) { return Sample{Ready: optional.Counted(n)}, nil }
}
