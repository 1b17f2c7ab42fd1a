package chaos

import (
	"context"
	"fmt"
	"time"
)

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return context.Cause(ctx)
}

// retry calls try until it succeeds, for up to recoveryTimeout. what completes the phrase "waiting to". The error keeps
// only the text of try's error. If it wrapped a [broker.ErrPermission] from the middle of a fault, [isSkippable] would
// conclude that the fault had never begun.
func (r *run) retry(ctx context.Context, what string, try func() error) error {
	began := time.Now()
	lastReminder := began
	for {
		err := try()
		if err == nil {
			return nil
		}
		if time.Since(began) > recoveryTimeout {
			return fmt.Errorf("waited %v to %s: %s", recoveryTimeout, what, err.Error())
		}
		if time.Since(lastReminder) > reminderInterval {
			r.Logf("still waiting to %s: %v", what, err)
			lastReminder = time.Now()
		}
		if cause := sleep(ctx, 250*time.Millisecond); cause != nil {
			return fmt.Errorf("%w; it was waiting to %s: %s", cause, what, err.Error())
		}
	}
}

// withGrace runs do, and gives it signalGrace to finish once signalCtx has ended. After that, do's context ends with
// errGraceOver.
func withGrace(ctx, signalCtx context.Context, do func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stopWatching := context.AfterFunc(signalCtx, func() {
		_ = sleep(ctx, signalGrace) // it ends early when do has returned
		cancel(errGraceOver)
	})
	defer stopWatching()
	return do(ctx)
}

// background runs do until stop is called, which waits for it. stop may be called again.
func background(ctx context.Context, do func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		do(ctx)
	}()
	return func() {
		cancel()
		<-done
	}
}

func seconds(d time.Duration) float64 { return float64(d.Milliseconds()) / 1000 }
