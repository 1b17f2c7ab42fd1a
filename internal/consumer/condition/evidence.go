package condition

// A message that fails its last attempt is either bad, or the victim of a broken service. By default, if the service
// works for other messages, the consumer parks it, that is, moves it to a queue for a person. Otherwise it holds the
// message. So that people still see the error, it parks one message with that error as a sample.

import (
	"maps"
	"math/bits"
	"time"
)

const (
	// The service works if worksFrom of the last 32 new messages have succeeded. Retries do not count, since a few bad
	// messages could fill them.
	worksFrom = 29

	// One outage can have many error texts, so the samples have a limit.
	maxSamples = 3
)

// newMessages has the results of the first calls of the last 32 messages.
type newMessages struct {
	succeeded uint32 // a bit for each call, set for a success; bit 0 is the newest
	failed    uint32
	newest    time.Time
}

func (n *newMessages) add(call Call, now time.Time) {
	if !call.First || call.Outcome == Throttled {
		return
	}
	n.succeeded <<= 1
	n.failed <<= 1
	n.newest = now
	if call.Outcome == Succeeded {
		n.succeeded |= 1
	} else {
		n.failed |= 1
	}
}

// SucceedsSince reports whether nearly all recent new messages have succeeded, also the newest, which came after t.
func (m *Machine) SucceedsSince(t time.Time) bool {
	n := &m.newMessages
	return bits.OnesCount32(n.succeeded) >= worksFrom && n.succeeded&1 == 1 && n.newest.After(t)
}

// HasNewFailure reports whether any of the recent new messages has failed.
func (m *Machine) HasNewFailure() bool { return m.newMessages.failed != 0 }

// NeedsSample reports whether a message should be parked to show the error with this fingerprint. It first forgets the
// samples that are older than the total time for which a message can be held.
func (m *Machine) NeedsSample(fingerprint string, now time.Time) bool {
	maps.DeleteFunc(m.samples, func(_ string, at time.Time) bool { return now.Sub(at) >= m.cfg.allHolds() })
	_, known := m.samples[fingerprint]
	return !known && len(m.samples) < maxSamples
}

// AddSample records that a message with this error has been parked as a sample.
func (m *Machine) AddSample(fingerprint string, now time.Time) { m.samples[fingerprint] = now }
