package rabbitmq

import (
	"testing"
	"time"
)

func TestHowLongAConnectionMayBeSilent(t *testing.T) {
	for heartbeat, want := range map[time.Duration]time.Duration{time.Second: 5 * time.Second, DefaultHeartbeat: 15 * time.Second} {
		if got := readTimeout(heartbeat); got != want {
			t.Errorf("with a heartbeat of %v: got %v, want %v", heartbeat, got, want)
		}
	}
}
