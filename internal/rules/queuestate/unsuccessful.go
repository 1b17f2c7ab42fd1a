package queuestate

import (
	"time"
)

// A failed message leaves the backlog for its backoff, and the later ones of its key wait behind it without failing. So a
// service that fails everything can soon have no backlog, and no more failures. This file notices that by what piles up.

// unsuccessful is the stored record of the time since a queue's last success. It is zero while no work waits.
type unsuccessful struct {
	Since  time.Time `json:",omitzero"`
	Failed int64     `json:",omitempty"` // attempts

	// These count the messages that were put off when the time began, the failed ones among those, and the most since.
	PutOff, PutOffFailed, MostPutOff int64 `json:",omitempty"`

	LastFailed int64 `json:",omitempty"` // the failed ones at the last poll

	GrewSince, GrewAt time.Time `json:",omitzero"` // the first and the last poll that found more of them
}

// putOff counts the messages that wait, and that no consumer could run now.
type putOff struct{ failed, behindKey int64 }

func (p putOff) all() int64 { return p.failed + p.behindKey }

func (t *Track) putOff() putOff {
	p := putOff{failed: max(t.Held, 0)}
	if b := t.Baseline; b != nil {
		p = putOff{failed: max(b.DelayedOrHeld, p.failed) + b.Retrying, behindKey: b.BehindKey}
	}
	return p
}

// followSuccesses adds the step s. isNew says that the last poll does not tell what was put off before it.
func (t *Track) followSuccesses(s step, isNew bool, now time.Time) {
	u, p := &t.Unsuccessful, t.putOff()
	switch {
	case t.backlog()+p.all() == 0:
		*u = unsuccessful{}
	case s.Done > 0 && !isNew && p.all()-u.PutOff >= max(failuresPerSuccess*s.Done, minFailures): // those may have come before the fault
		u.Since, u.Failed = now, 0
		u.MostPutOff, u.GrewSince, u.GrewAt = p.all(), now, now
	case isNew:
		*u = unsuccessful{Since: now, PutOff: p.all(), PutOffFailed: p.failed, MostPutOff: p.all()}
	case s.Done > 0: // what has failed in this step may have done so after the success
		*u = unsuccessful{Since: now, PutOff: p.all(), PutOffFailed: min(p.failed, u.LastFailed), MostPutOff: p.all()}
	default:
		u.Since = earlier(u.Since, now)
		u.Failed += s.Failed
		u.PutOff, u.PutOffFailed = min(u.PutOff, p.all()), min(u.PutOffFailed, p.failed)
		if p.all() > u.MostPutOff {
			u.MostPutOff, u.GrewSince, u.GrewAt = p.all(), earlier(u.GrewSince, now), now
		}
	}
	u.LastFailed = p.failed
}

// keepsComing reports whether new work has come for some time, and all of it was put off. One burst may just be for a
// customer whose endpoint is dead.
// If the service has worked since the last of its keys failed, work for just those keys says nothing against it.
func (u *unsuccessful) keepsComing(p putOff, hasSeenSuccess bool) bool {
	isOnlyForKnownKeys := hasSeenSuccess && p.failed <= u.PutOffFailed
	return !isOnlyForKnownKeys && p.all()-u.PutOff >= minFailures && u.GrewAt.Sub(u.GrewSince) >= failingDelay
}

// blocksManyKeys reports whether so many keys have failed without a success between them that the service is at fault.
func (u *unsuccessful) blocksManyKeys(p putOff) bool {
	return p.behindKey > 0 && p.failed-u.PutOffFailed >= minFailures
}
