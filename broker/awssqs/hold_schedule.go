package awssqs

import (
	"sync"
	"time"
)

// scheduleResolution is the precision of a holdSchedule: messages due within one step share a poll.
const scheduleResolution = 100 * time.Millisecond

// holdSchedule holds the times of extra polls of the hold queue, besides the regular one per lease.
type holdSchedule struct {
	changed chan struct{}
	began   time.Time // steps count from here, by the monotonic clock

	mu *sync.Mutex
	at map[int64]bool // in steps, rounded up
}

func newHoldSchedule() holdSchedule {
	return holdSchedule{make(chan struct{}, 1), time.Now(), &sync.Mutex{}, map[int64]bool{}}
}

func (p holdSchedule) add(at time.Time) {
	p.mu.Lock()
	p.at[int64((at.Sub(p.began)+scheduleResolution-1)/scheduleResolution)] = true
	p.mu.Unlock()
	select {
	case p.changed <- struct{}{}:
	default: // a change is already signalled
	}
}

// next returns the earliest scheduled poll, or idle if that is sooner.
func (p holdSchedule) next(idle time.Time) time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	for step := range p.at {
		if at := p.began.Add(time.Duration(step) * scheduleResolution); at.Before(idle) {
			idle = at
		}
	}
	return idle
}

// dropDue drops the scheduled polls that are due by now.
func (p holdSchedule) dropDue(now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for step := range p.at {
		if !p.began.Add(time.Duration(step) * scheduleResolution).After(now) {
			delete(p.at, step)
		}
	}
}
