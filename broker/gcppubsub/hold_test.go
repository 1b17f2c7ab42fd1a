package gcppubsub

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// Each poll takes up to 500 messages once more. It comes when one that was hidden can be seen, and not each second
// until then.
func TestHoldPoller_polls_when_a_hidden_message_reappears(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		r := &holdPoller{reappearAt: []time.Time{began.Add(maxPostpone), began.Add(4 * time.Second)}}
		var looks []time.Duration
		for time.Since(began) < maxPostpone+reappearGrace {
			next := r.nextPoll(time.Now().Add(holdPollInterval))
			time.Sleep(time.Until(next))
			looks = append(looks, time.Since(began))
		}
		if looks[0] != 4*time.Second || !slices.Contains(looks, maxPostpone) || len(looks) > 16 {
			t.Errorf("looked after %v", looks)
		}
	})
}
