package broker

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestNotBefore_is_read_and_bounded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		in := func(d time.Duration) string { return time.Now().Add(d).Format(time.RFC3339Nano) }
		for value, want := range map[any]time.Duration{
			in(time.Hour): time.Hour, in(time.Microsecond): time.Millisecond, in(-time.Hour): 0,
			"9999-01-01T00:00:00Z": maxWait, "9999-12-31T23:00:00-05:00": 0, "soon": 0, 17: 0,
		} {
			headers := map[string]any{HeaderVersion: 1, HeaderID: "a", "x-holdfast-not-before": value}
			c, err := ReadCapture(func(name string) (any, bool) { v, ok := headers[name]; return v, ok }, "")
			if err != nil {
				t.Fatalf("%v: %v", value, err)
			}
			whole := Settlement{Delay: time.Second, Capture: c}.WholeDelay()
			if c.WaitLeft() != want || whole != max(want, time.Second) {
				t.Errorf("%v: waits %v, and %v with its rung; want %v", value, c.WaitLeft(), whole, want)
			}
			if c.History(Origin{}).WaitLeft() != 0 || c.Spent(Origin{}).WaitLeft() != 0 {
				t.Errorf("%v is believed from a producer", value)
			}
		}
	})
}
