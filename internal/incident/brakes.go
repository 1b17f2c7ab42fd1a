package incident

import (
	"maps"
	"time"
)

const (
	// signLifetime is how long a sign waits for the queue's numbers to confirm it.
	signLifetime = 10 * time.Minute

	// detachTime is how long a braked consumer may stay attached, as it does on Kafka.
	detachTime = time.Minute

	// maxSigns bounds the record, because producers can make up the names of queues.
	maxSigns = 1000
)

// Brakes has the last sign of each queue's brake. No broker knows of a brake, so the consumer says it in what it parks.
type Brakes map[string]*BrakeSign

// BrakeSign is a message that was parked just before the brake tripped, or while it was On. Its fields are stored as JSON.
type BrakeSign struct {
	At    time.Time
	Group string
	On    bool

	// Since then, the braked queue has had a backlog of Peak, and was seen without consumers if Detached.
	Peak     int64
	Detached bool
}

func (s *BrakeSign) expired(now time.Time) bool {
	return s.Peak == 0 && now.Sub(s.At) > signLifetime
}

// Add keeps a sign, unless there is a newer one.
func (b Brakes) Add(in Source, sign BrakeSign, now time.Time) {
	maps.DeleteFunc(b, func(_ string, s *BrakeSign) bool { return s.expired(now) })
	switch old := b[in.key()]; {
	case old == nil && len(b) < maxSigns:
		b[in.key()] = &sign
	case old != nil && sign.At.After(old.At):
		sign.Detached = old.Detached
		b[in.key()] = &sign
	}
}

// Observe reports whether the brake has paused a queue, and for which group.
func (b Brakes) Observe(q Queue, now time.Time) (group string, braked bool) {
	s := b[q.key()]
	if s == nil || s.expired(now) || q.Ready <= 0 {
		return "", false
	}
	// Some brokers count a braked consumer, or none at all. There the brake is on until the backlog has shrunk by a tenth.
	stuck := s.On && !s.Detached && 10*q.Ready >= 9*s.Peak
	if !q.Stalled() && !stuck {
		return "", false
	}
	s.Peak = max(s.Peak, q.Ready)
	s.Detached = s.Detached || q.Stalled()
	return s.Group, true
}

// Forget drops the signs of the queues that are well, so that their next stall is not taken for the brake.
func (b Brakes) Forget(l *List, judged map[string]bool, now time.Time) {
	maps.DeleteFunc(b, func(queue string, s *BrakeSign) bool {
		key := consumerPrefix + queue
		return judged[key] && l.Open[key] == nil && (s.Peak > 0 || now.Sub(s.At) > detachTime)
	})
}
