package incident

import (
	"maps"
	"time"
)

// A consumer's brake pauses it when most messages fail. To the broker, it then looks dead or stuck. If the consumer
// sends no reports to serve, the only sign of the brake is a header on the messages that it parks (moves to its
// dead-letter queue). This file keeps those signs, and checks them against the queue's numbers.

const (
	// signLifetime is how long a sign waits for the queue's numbers to confirm it.
	signLifetime = 10 * time.Minute

	// detachTime is how long a braked consumer may stay attached, as it does on Kafka. Its queue looks well meanwhile.
	detachTime = time.Minute

	// maxSigns bounds the record, because producers can make up the names of queues.
	maxSigns = 1000
)

// Brakes has the last sign of each queue's brake, by [Source.key].
type Brakes map[string]*BrakeSign

// BrakeSign is what a parked message says about its consumer's brake. It is stored as JSON.
type BrakeSign struct {
	At    time.Time // when the message failed
	Group string    // the id of its group of errors
	On    bool      // the brake was on; otherwise it was about to trip

	// [Brakes.Observe] sets these once the queue's numbers confirm the sign.
	Peak     int64 // the largest backlog since then; 0 until the sign is confirmed
	Detached bool  // the queue was seen without consumers
}

// expired reports whether the sign is old, and the queue's numbers have never confirmed it.
func (s *BrakeSign) expired(now time.Time) bool {
	return s.Peak == 0 && now.Sub(s.At) > signLifetime
}

// Add keeps a sign, unless the queue has a newer one or the record is full. It also drops the expired signs.
func (b Brakes) Add(source Source, sign BrakeSign, now time.Time) {
	maps.DeleteFunc(b, func(_ string, s *BrakeSign) bool { return s.expired(now) })
	switch old := b[source.key()]; {
	case old == nil && len(b) < maxSigns:
		b[source.key()] = &sign
	case old != nil && sign.At.After(old.At):
		sign.Detached = old.Detached // that is known of the queue, and not of one message
		b[source.key()] = &sign
	}
}

// Observe reports whether the brake has paused a queue, and for which group of errors. If so, it confirms the sign.
func (b Brakes) Observe(q Queue, now time.Time) (group string, braked bool) {
	sign := b[q.key()]
	if sign == nil || sign.expired(now) || q.Ready <= 0 {
		return "", false
	}
	// A braked queue usually has no consumer. But some brokers still count a braked consumer, or count none at all.
	// There the brake is taken to be on until the backlog has shrunk by a tenth.
	hasShrunk := 10*q.Ready < 9*sign.Peak
	seemsStillOn := sign.On && !sign.Detached && !hasShrunk
	if !q.Stalled() && !seemsStillOn {
		return "", false
	}
	sign.Peak = max(sign.Peak, q.Ready)
	sign.Detached = sign.Detached || q.Stalled()
	return sign.Group, true
}

// Forget drops the signs of the queues that are well, so that their next stall is not taken for the brake. judged is
// the result of [List.Observe].
func (b Brakes) Forget(l *List, judged map[string]bool, now time.Time) {
	maps.DeleteFunc(b, func(queue string, sign *BrakeSign) bool {
		key := stateKeyPrefix + queue
		isWell := judged[key] && l.Open[key] == nil
		mayStillDetach := sign.Peak <= 0 && now.Sub(sign.At) <= detachTime // it is unconfirmed, and young
		return isWell && !mayStillDetach
	})
}
