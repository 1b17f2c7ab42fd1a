package queues

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

const (
	// safeTTL is long enough for somebody to start a service again.
	safeTTL = 24 * time.Hour

	// A move stops once half of its copies, and at least minFailedAgain, have failed again.
	minFailedAgain = 10
)

// Check returns the risks of a move, the gravest first. It asks nobody, and changes nothing.
func Check(m Move, from FailureQueue, to Target) []Risk {
	c := checker{move: m, from: from, to: to}
	c.checkLiveWork()
	if m.Kind != Discard && m.Kind != Ingest {
		c.checkRoom()
		c.checkExpiry()
		c.checkReaders()
		c.checkRules()
		c.checkCopy()
	}
	if m.Kind == Replay {
		c.checkReplay()
		c.checkRepeats()
	}
	slices.SortStableFunc(c.risks, func(a, b Risk) int { return cmp.Compare(b.Level, a.Level) })
	return c.risks
}

type checker struct {
	move  Move
	from  FailureQueue
	to    Target
	risks []Risk
}

func (c *checker) add(r Risk) {
	r.Queue = cmp.Or(r.Queue, c.to.Name)
	if slices.Contains(c.move.Accepted, r.Code) && r.Code.Acceptable() {
		r.Level = min(r.Level, Note)
	}
	c.risks = append(c.risks, r)
}

func (c *checker) addOfMessage(code Code, level Level, names ...string) {
	c.add(Risk{Code: code, Level: level, OfMessage: true, Names: names})
}

// askIfGiveBack is the level of a doubt. A give-back leaves its messages in the target for good, with nobody watching.
func (c *checker) askIfGiveBack(otherwise Level) Level {
	if c.move.Kind == GiveBack {
		return Ask
	}
	return otherwise
}

func (c *checker) checkLiveWork() {
	from := &c.from
	switch {
	case from.Live != "" && from.Evidence != EvidenceStated:
		c.add(Risk{Code: LiveWork, Level: Refuse, Queue: from.Name, Detail: from.Live})
	case c.move.Message.Unrecorded && from.Evidence.NeedsRecord():
		c.add(Risk{Code: LiveWork, Level: Refuse, OfMessage: true, Queue: from.Name, Detail: "a message there has no record of a failure"})
	}
}

// checkRoom judges the whole move. [Room] counts again while it runs.
func (c *checker) checkRoom() {
	if !c.to.DropsOldest() {
		return
	}
	room := c.room()
	surplus := c.move.Count - room
	r := Risk{Code: Overflow, Level: Note, Detail: c.to.capacity(), N: surplus, Total: c.move.Count}
	serviceMayMakeRoom := c.move.Paced && c.to.Consumers > 0 && room > 0
	waitingBytesUnknown := c.to.MaxBytes != nil && c.to.Ready > 0
	roomIsGuessed := c.to.Ready < 0 || waitingBytesUnknown
	switch {
	case surplus > 0 && !serviceMayMakeRoom:
		r.Level = Refuse
	case surplus > 0, roomIsGuessed:
		r.Level = Ask
	}
	c.add(r)
}

// room returns how many of the copies fit. It assumes that nothing is consumed meanwhile, and that the waiting messages
// are as large as the copies.
func (c *checker) room() int64 {
	room := c.move.Count
	waiting := int64(max(c.to.Ready, 0))
	if c.to.MaxLength != nil {
		room = min(room, *c.to.MaxLength-waiting)
	}
	if c.to.MaxBytes != nil && c.move.Size > 0 {
		room = min(room, *c.to.MaxBytes/c.move.Size-waiting)
	}
	return max(room, 0)
}

func (c *checker) checkExpiry() {
	to := &c.to
	idle := to.Consumers == 0 && to.Name != ""
	switch {
	case idle && to.DeadLettersUnknown:
		c.checkIdleLimit(to.TTL, []string{"its dead-letter exchange"})
		c.checkIdleLimit(to.Expires, nil)
	case idle:
		c.checkIdleLimit(to.TTL, to.DeadLetters)
		c.checkIdleLimit(to.Expires, nil)
	case to.TTL != nil:
		c.add(Risk{Code: Limit, Level: Info, Detail: to.ageLimit()})
	}
	if !idle || !c.move.Kind.toWork() {
		return
	}
	switch {
	case c.move.Expires:
		c.add(Risk{Code: NoConsumer, Level: Note, Detail: "the broker deletes each copy whose expiration ends there: start the service first, or drop the expiration"})
	case to.TTL == nil && to.Expires == nil:
		c.add(Risk{Code: NoConsumer, Level: Note, Detail: "the messages will wait there"})
	}
}

// checkIdleLimit judges a time after which the messages of a queue without consumers go to deadLetters, or nowhere.
func (c *checker) checkIdleLimit(limit *time.Duration, deadLetters []string) {
	if limit == nil {
		return
	}
	r := Risk{Code: Expiry, Level: Note, TTL: *limit, Names: deadLetters}
	switch {
	case *limit < safeTTL && len(deadLetters) == 0:
		r.Level = Refuse
	case *limit < safeTTL && c.move.Message.NoDeadLetterRoute:
		r = Risk{Code: Expiry, Level: Refuse, TTL: *limit, OfMessage: true}
	case !c.to.Retention:
		r.Level = c.askIfGiveBack(Note)
	}
	c.add(r)
}

func (c *checker) checkReaders() {
	switch {
	case c.to.Unread != "" && c.move.Kind.toWork():
		c.add(Risk{Code: Unread, Level: Refuse, Detail: c.to.Unread})
	case c.to.Detour && !c.move.Kind.toWork():
		c.add(Risk{Code: OtherRule, Level: c.askIfGiveBack(Note), Detail: "the messages wait beside it, where only Holdfast sees them"})
		return
	case c.to.Detour && !c.move.Ours:
		c.add(Risk{Code: Detour, Level: Note})
	}
	if c.to.Fanout != "" {
		c.add(Risk{Code: OtherReaders, Level: Note, Detail: c.to.Fanout})
	}
}

func (c *checker) checkRules() {
	to := &c.to
	if to.Unknown != "" {
		r := Risk{Code: UnknownLimits, Level: c.askIfGiveBack(Note), Detail: to.Unknown}
		if to.Required {
			r.Level = Ask
		}
		c.add(r)
	}
	for _, rule := range to.Others {
		c.add(Risk{Code: OtherRule, Level: Note, Detail: rule})
	}
	hasCapacity := to.MaxLength != nil || to.MaxBytes != nil
	if hasCapacity && !to.DropsOldest() {
		c.add(Risk{Code: Limit, Level: Info, Detail: "it takes no copies above " + to.capacity()})
	}
	if to.DeliveryLimit != nil {
		c.add(Risk{Code: Limit, Level: Info, Detail: fmt.Sprintf("the broker removes a message at its delivery limit of %d", *to.DeliveryLimit)})
	}
}

func (c *checker) checkCopy() {
	m := &c.move.Message
	if c.move.Kind == Resume { // the end of the hold would send the same copy
		return
	}
	if m.Secret {
		c.addOfMessage(Secret, Refuse)
	}
	if m.LargeHeaders {
		c.addOfMessage(LargeHeaders, Note)
	}
}

func (c *checker) checkReplay() {
	move := &c.move
	if move.Origins.mixed() {
		c.add(Risk{Code: MixedOrigins, Level: Refuse, Names: move.Origins.Seen})
	}
	if TooManyFailures(move.FailedAgain, move.Sent) {
		c.add(Risk{Code: FailingAgain, Level: Refuse, N: move.FailedAgain, Total: move.Sent})
	} else if TooManyFailures(move.NewFailures, move.Sent) {
		c.add(Risk{Code: NewFailures, Level: Note, N: move.NewFailures, Total: move.Sent})
	}
	if c.to.Compacted {
		c.add(Risk{Code: Compacted, Level: Note})
	}
	m := &move.Message
	if m.Unreachable != "" {
		c.add(Risk{Code: Unreachable, Level: Refuse, OfMessage: true, Detail: m.Unreachable})
	}
	if m.Superseded {
		c.addOfMessage(Superseded, Refuse)
	}
	if len(m.Dropped) > 0 {
		c.addOfMessage(DroppedProperty, Refuse, m.Dropped...)
	}
	if len(m.LeftInWrapper) > 0 {
		c.addOfMessage(WrapperFields, Note, m.LeftInWrapper...)
	}
	if m.Rehashed {
		c.addOfMessage(Partitioner, Note)
	}
	if m.StuckCounter != "" {
		c.addOfMessage(StuckCounter, Refuse, m.StuckCounter)
	}
	if m.Republisher != "" {
		c.addOfMessage(RetryPermission, Note, m.Republisher)
	}
	if m.OtherNamespace != "" {
		c.addOfMessage(OtherNamespace, Note, m.OtherNamespace)
	}
}

func (c *checker) checkRepeats() {
	m := &c.move.Message
	if m.Inferred {
		c.addOfMessage(InferredFailure, Note)
	}
	if m.RedrivenBy != "" {
		c.addOfMessage(Redriven, Refuse, m.RedrivenBy)
	} else if m.ReadBy != "" {
		c.add(Risk{Code: ReadByOthers, Level: Note, OfMessage: true, Names: []string{m.ReadBy}, Detail: m.SourceSearch})
	}
	switch {
	case m.SentFrom != "":
		c.add(Risk{Code: Duplicate, Level: Refuse, OfMessage: true, Queue: m.SentFrom, Detail: "is part of a replay already"})
	case m.GoneFrom != "":
		c.add(Risk{Code: Duplicate, Level: Refuse, OfMessage: true, Queue: m.GoneFrom, Detail: "is no longer there, so it may have been replayed"})
	case m.AbsentFrom != "":
		c.addOfMessage(MissingCopy, Note, m.AbsentFrom)
	case len(m.AlsoIn) > 0:
		c.addOfMessage(OtherCopies, Note, m.AlsoIn...)
	}
}

// TooManyFailures reports whether a move should stop if that many of its copies have failed.
func TooManyFailures(failed, sent int64) bool { return failed >= minFailedAgain && 2*failed >= sent }
