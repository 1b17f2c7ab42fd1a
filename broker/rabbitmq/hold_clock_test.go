package rabbitmq

import (
	"testing"
	"testing/synctest"
	"time"
)

// A host's clock that jumps, back or forth, changes nothing; one that is a little
// off is believed.
func TestClockThatJumps(t *testing.T) {
	t.Parallel()
	right := time.Unix(1_700_000_000, 0)
	for jump, want := range map[time.Duration]time.Duration{
		0: 0, time.Second: time.Second, time.Hour: 0, -time.Hour: 0, 3 * time.Second: 0,
	} {
		synctest.Test(t, func(t *testing.T) {
			host := right
			k := newBrokerClock(func() time.Time { return host })
			host = host.Add(jump)
			if off := k.now().Sub(right.Add(want)); off.Abs() > time.Second {
				t.Errorf("a jump of %v: the time is %v off", jump, off)
			}
		})
	}
}
