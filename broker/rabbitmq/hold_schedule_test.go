package rabbitmq

import (
	"slices"
	"testing"
	"time"
)

// sweepOnFakeTime lets replicas work off a queue whose messages were held within a minute.
func sweepOnFakeTime(replicas, messages int, hold time.Duration) (deliveries int, latest time.Duration) {
	type held struct{ due, enqueued time.Time }
	now := time.Unix(1_700_000_000, 0)
	var queue []held
	for range messages {
		now = now.Add(time.Minute / time.Duration(messages))
		queue = append(queue, held{now.Add(hold), now})
	}
	schedules := slices.Repeat([]holdSchedule{{hold: hold}}, replicas)
	wakes := make([]time.Time, replicas)
	for i := range wakes {
		wakes[i] = now.Add(time.Duration(i) * time.Second)
	}
	for len(queue) > 0 {
		now = slices.MinFunc(wakes, time.Time.Compare)
		i := slices.Index(wakes, now)
		h := &schedules[i]
		h.begin(len(queue), now)
		for range len(queue) {
			m := queue[0]
			queue = queue[1:]
			deliveries++
			if !m.due.After(now) {
				latest = max(latest, now.Sub(m.due))
				continue
			}
			h.noteWaiting(m.due, 256)
			queue = append(queue, held{m.due, now})
			if h.noteEnqueued(m.enqueued, now) {
				break
			}
		}
		wakes[i] = now.Add(max(h.pauseAfterSweep(now), time.Millisecond))
	}
	return deliveries, latest
}

func TestHoldScheduleBoundsCostAndDelay(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		messages, deliveriesEach int
		late                     time.Duration
	}{
		{1, 700, time.Second},
		{765, 50, 20 * time.Second},
		{100_000, 5, 3 * time.Minute},
	} {
		for _, replicas := range []int{1, 20} {
			deliveries, latest := sweepOnFakeTime(replicas, c.messages, 10*time.Minute)
			if deliveries > c.deliveriesEach*c.messages || latest > c.late {
				t.Errorf("%d messages and %d replicas: %d deliveries, and one was %v late", c.messages, replicas, deliveries, latest)
			}
		}
	}
}
