package wait

import (
	"testing"
	"time"
)

func TestBackoff(t *testing.T) {
	for n, want := range []time.Duration{1, 2, 4, 8, 10, 10} {
		if got := Backoff(n, 1, 10); got != want {
			t.Errorf("doubled %d times it is %d, want %d", n, got, want)
		}
	}
	if Backoff(1_000_000, time.Second, time.Hour) != time.Hour || Backoff(0, time.Hour, time.Second) != time.Second {
		t.Error("it exceeds its bound")
	}
}
