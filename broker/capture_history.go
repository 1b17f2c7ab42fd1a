package broker

// Failure headers (a [Capture]) have two parts: what people read, such as the error, and what steers the message, such
// as its number of attempts. A message that starts again, as when an operator replays it, keeps only the first part,
// its history.
//
// Lap counts a message's holds. After too many attempts or holds, a message is parked for a person.

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"math"
	"strconv"
	"time"
)

// History returns what remains of a capture when a message starts again: after a replay, or when any producer could
// have written the headers. It keeps what people read: which failure this is, what went wrong first and last, and how
// often. It drops everything that steers the message: the counts, the wait and the route. The route is replaced by
// origin. Recorded stays, because the record in the inbox does.
func (c *Capture) History(origin Origin) *Capture {
	if c == nil {
		return nil
	}
	h := &Capture{
		ID: c.ID, Attempt: 1, Origin: origin, Token: c.Token, Trace: c.Trace,
		Error: c.Error, ErrorSHA256: c.ErrorSHA256, Cause: c.Cause, Type: c.Type, Host: c.Host, Release: c.Release,
		FirstError: c.FirstError, Failures: c.Failures, FirstFailedAt: c.FirstFailedAt, FailedAt: c.FailedAt,
		Recorded: c.Recorded, Unpublished: c.Unpublished,
	}
	if now := time.Now(); h.FirstFailedAt.After(now.Add(maxWait)) { // over a day in the future
		h.FirstFailedAt = now
	}
	return h
}

// History returns the capture for a replayed copy of s that goes to target. If the message has no capture, for example
// because the broker dead-lettered it, the new one says where it was first published.
func (s *Stored) History(target Target) *Capture {
	origin := s.Message.Origin
	if target.Queue != "" {
		origin.Queue = target.Queue
		if target.Key != "" {
			origin.Key = target.Key
		}
	}
	if s.Capture != nil {
		return s.Capture.History(origin)
	}
	return &Capture{ID: CaptureID(s.Message), Attempt: 1, Origin: origin, Token: s.Message.ID}
}

// CaptureID returns the id for a failure of m. If the message has its own id, every
// delivery gets the same result, so that a duplicate after an unknown outcome can be
// recognised. Otherwise the id is random, and two equal messages are two messages.
func CaptureID(m *Message) string {
	if m.ID == "" {
		return rand.Text()
	}
	body := sha256.Sum256(m.Body)
	var buffer [512]byte // saves an allocation
	parts := buffer[:0]
	// Each part follows its length, so that different parts never join into the same bytes.
	for _, part := range [...]string{m.Origin.Queue, m.Origin.Exchange, m.Origin.Key, m.ID} {
		parts = append(strconv.AppendInt(parts, int64(len(part)), 10), ':')
		parts = append(parts, part...)
	}
	parts = append(parts, body[:]...)
	sum := sha256.Sum256(parts)
	return hex.EncodeToString(sum[:16])
}

// maxTrustedAttempt is the highest attempt that [Capture.Spent] believes. The attempt stops growing at math.MaxInt32,
// and with a forged value that high, further deliveries would not count towards the limit on crashes.
const maxTrustedAttempt = math.MaxInt32 / 2

// Spent returns the part of untrusted failure headers that is safe to use. It is for a driver whose copies return to
// the same queue as every producer's messages, so that it cannot tell them from forged ones. It keeps the
// [Capture.History], the reason for parking, and the numbers of attempts and holds, which can only bring the message
// closer to being parked. If somebody forges a higher count, only their own message is parked sooner.
func (c *Capture) Spent(origin Origin) *Capture {
	h := c.History(origin)
	if h != nil {
		h.Attempt = min(c.Attempt, maxTrustedAttempt)
		h.Lap = c.Lap
		h.Reason = c.Reason
	}
	return h
}
