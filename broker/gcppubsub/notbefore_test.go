package gcppubsub

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestNotBefore_in_a_packed_capture_counts_only_on_our_copies(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l, r := reader(false), received(t, 0, nil)
		r.Message.Attributes = chunks(attrCapture, map[string]any{
			"version": 1, "id": "a", "attempt": 2, "queue": l.source.queue, "not-before": time.Now().Add(time.Hour),
		})
		for from, want := range map[flow]time.Duration{flowBack: time.Hour, flowSource: 0} {
			if f := l.newLoan(r, from, time.Now()).Facts(); f.Capture == nil || f.Capture.WaitLeft() != want {
				t.Errorf("%+v should wait %v: %v", f.Capture, want, f.CaptureErr)
			}
		}
	})
}
