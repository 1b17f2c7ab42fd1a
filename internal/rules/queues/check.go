package queues

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// A move, such as a replay, publishes a copy of each failed message to a target queue, and then removes the original.
// That can go wrong even if the broker confirms every copy: the target may drop or expire messages, or nobody may read
// it. This file turns the facts about a move into risks. The facts are in check_move.go and target.go, and the risks'
// texts in risk_text.go.

const (
	// safeTTL is the shortest TTL that is only worth a warning in a queue without consumers. It is long enough for
	// somebody to start the service again.
	safeTTL = 24 * time.Hour

	// A move stops once half of its copies, and at least minFailedAgain, have failed again.
	minFailedAgain = 10
)

// Check returns the risks of moving messages from a failure queue to a target, the gravest first. It makes no request
// to the broker, and changes nothing.
func Check(move Move, from FailureQueue, to Target) []Risk {
	c := checker{move: move, from: from, to: to}
	c.checkLiveWork()
	if move.Kind != Discard && move.Kind != Ingest { // these two publish no copies
		c.checkRoom()
		c.checkExpiry()
		c.checkReaders()
		c.checkRules()
		c.checkCopy()
	}
	if move.Kind == Replay {
		c.checkReplay()
		c.checkRepeatedWork()
	}
	slices.SortStableFunc(c.risks, func(a, b Risk) int { return cmp.Compare(b.Level, a.Level) })
	return c.risks
}

// checker collects the risks for one call of [Check].
type checker struct {
	move  Move
	from  FailureQueue
	to    Target
	risks []Risk
}

// add records a risk, which concerns the target unless it names another queue. A risk that a person has accepted is at
// most a warning.
func (c *checker) add(r Risk) {
	r.Queue = cmp.Or(r.Queue, c.to.Name)
	if slices.Contains(c.move.Accepted, r.Code) && r.Code.Acceptable() {
		r.Level = min(r.Level, Note) // Note is the level of a warning
	}
	c.risks = append(c.risks, r)
}

func (c *checker) addMessageRisk(code Code, level Level, names ...string) {
	c.add(Risk{Code: code, Level: level, OfMessage: true, Names: names})
}

// askIfGiveBack returns the level of a risk that is only suspected: usual, or Ask for a [GiveBack]. That move returns
// messages from Holdfast's database to their failure queue, and leaves them there for good, with nobody watching.
func (c *checker) askIfGiveBack(usual Level) Level {
	if c.move.Kind == GiveBack {
		return Ask
	}
	return usual
}

// checkLiveWork refuses to take messages that may not have failed, but may still wait for their service.
func (c *checker) checkLiveWork() {
	from := &c.from
	switch {
	case from.Live != "" && from.Evidence != EvidenceStated: // it looks like a work queue, and no person says otherwise
		c.add(Risk{Code: LiveWork, Level: Refuse, Queue: from.Name, Detail: from.Live})
	case c.move.Message.Unrecorded && from.Evidence.NeedsRecord():
		c.add(Risk{Code: LiveWork, Level: Refuse, OfMessage: true, Queue: from.Name, Detail: "a message there has no record of a failure"})
	}
}

// checkRoom checks that the whole move fits into a target which drops its oldest messages when it is full. [Room]
// counts again while the move runs.
func (c *checker) checkRoom() {
	if !c.to.DropsOldest() {
		return
	}
	room := c.copiesThatFit()
	surplus := c.move.Count - room
	r := Risk{Code: Overflow, Level: Note, Detail: c.to.capacityText(), N: surplus, Total: c.move.Count}
	serviceMayMakeRoom := c.move.Paced && c.to.Consumers > 0 && room > 0 // Paced: the move has a rate limit
	waitingBytesUnknown := c.to.MaxBytes != nil && c.to.Ready > 0
	roomIsGuessed := c.to.Ready < 0 || waitingBytesUnknown // Ready is -1 if the broker reports no depth
	switch {
	case surplus > 0 && !serviceMayMakeRoom:
		r.Level = Refuse
	case surplus > 0, roomIsGuessed:
		r.Level = Ask
	}
	c.add(r)
}

// copiesThatFit returns how many of the copies fit. It assumes that nothing is consumed meanwhile, and that the waiting
// messages are as large as the copies.
func (c *checker) copiesThatFit() int64 {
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

// checkExpiry checks whether the copies could expire, or lie unread, in a target without consumers. After to.TTL, the
// broker dead-letters or deletes a message. After to.Expires, it deletes the unused queue, and dead-letters nothing.
func (c *checker) checkExpiry() {
	to := &c.to
	lacksConsumer := to.Consumers == 0 && to.Name != ""
	switch {
	case lacksConsumer && to.DeadLettersUnknown:
		c.checkTimeLimit(to.TTL, []string{"its dead-letter exchange"}) // in place of the unknown queues behind it
		c.checkTimeLimit(to.Expires, nil)
	case lacksConsumer:
		c.checkTimeLimit(to.TTL, to.DeadLetters)
		c.checkTimeLimit(to.Expires, nil)
	case to.TTL != nil:
		c.add(Risk{Code: Limit, Level: Info, Detail: to.ttlText()})
	}
	if !lacksConsumer || !c.move.Kind.feedsService() {
		return
	}
	switch {
	case c.move.Expires: // the copies keep an expiration of their own
		c.add(Risk{Code: NoConsumer, Level: Note, Detail: "the broker deletes each copy whose expiration ends there: start the service first, or drop the expiration"})
	case to.TTL == nil && to.Expires == nil:
		c.add(Risk{Code: NoConsumer, Level: Note, Detail: "the messages will wait there"})
	}
}

// checkTimeLimit judges one time limit of a target without consumers. After that time, the broker moves its messages to
// the queues in deadLetters, or deletes them if there are none. limit may be nil.
func (c *checker) checkTimeLimit(limit *time.Duration, deadLetters []string) {
	if limit == nil {
		return
	}
	r := Risk{Code: Expiry, Level: Note, TTL: *limit, Names: deadLetters}
	switch {
	case *limit < safeTTL && len(deadLetters) == 0:
		r.Level = Refuse
	case *limit < safeTTL && c.move.Message.NoDeadLetterRoute: // only this message would be lost
		r = Risk{Code: Expiry, Level: Refuse, TTL: *limit, OfMessage: true}
	case !c.to.Retention: // it is not just a retention period, such as every SQS queue has
		r.Level = c.askIfGiveBack(Note)
	}
	c.add(r)
}

// checkReaders checks who would get the copies. With Detour, they do not go into the target itself, but into a queue
// that only Holdfast's consumers read. With Fanout, other readers of the target's topic get them too.
func (c *checker) checkReaders() {
	switch {
	case c.to.Unread != "" && c.move.Kind.feedsService(): // Unread says why its consumers would not get the copies
		c.add(Risk{Code: Unread, Level: Refuse, Detail: c.to.Unread})
	case c.to.Detour && !c.move.Kind.feedsService():
		c.add(Risk{Code: OtherRule, Level: c.askIfGiveBack(Note), Detail: "the messages wait beside it, where only Holdfast sees them"})
		return
	case c.to.Detour && !c.move.Ours: // nothing shows that the target's service uses Holdfast
		c.add(Risk{Code: Detour, Level: Note})
	}
	if c.to.Fanout != "" {
		c.add(Risk{Code: OtherReaders, Level: Note, Detail: c.to.Fanout})
	}
}

// checkRules reports the target's other rules, and says so if its limits could not be looked up.
func (c *checker) checkRules() {
	to := &c.to
	if to.Unknown != "" { // it says why the limits are not known
		r := Risk{Code: UnknownLimits, Level: c.askIfGiveBack(Note), Detail: to.Unknown}
		// A replay removes the originals of copies that the target may drop. With Required, a person has said where to
		// look the limits up, and expects any move to be checked.
		if c.move.Kind == Replay || to.Required {
			r.Level = Ask
		}
		c.add(r)
	}
	for _, rule := range to.Others {
		c.add(Risk{Code: OtherRule, Level: Note, Detail: rule})
	}
	hasCapacity := to.MaxLength != nil || to.MaxBytes != nil
	if hasCapacity && !to.DropsOldest() {
		c.add(Risk{Code: Limit, Level: Info, Detail: "it takes no copies above " + to.capacityText()})
	}
	if to.DeliveryLimit != nil {
		c.add(Risk{Code: Limit, Level: Info, Detail: fmt.Sprintf("the broker removes a message at its delivery limit of %d", *to.DeliveryLimit)})
	}
}

// checkCopy checks what the copy of the current message would contain.
func (c *checker) checkCopy() {
	msg := &c.move.Message
	if c.move.Kind == Resume { // a held message returns anyway, so a resume only sends the same copy sooner
		return
	}
	if msg.Secret {
		c.addMessageRisk(Secret, Refuse)
	}
	if msg.LargeHeaders {
		c.addMessageRisk(LargeHeaders, Note)
	}
}

// checkReplay adds the risks that only a replay has. [Move] and [Message] explain each fact.
func (c *checker) checkReplay() {
	move := &c.move
	if move.Origins.haveNoCommonQueue() {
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
	c.checkReplayedMessage()
}

func (c *checker) checkReplayedMessage() {
	msg := &c.move.Message
	if msg.Unreachable != "" {
		c.add(Risk{Code: Unreachable, Level: Refuse, OfMessage: true, Detail: msg.Unreachable})
	}
	if msg.Superseded || msg.Passed != "" {
		c.add(Risk{Code: Superseded, Level: Refuse, OfMessage: true, Detail: msg.Passed})
	}
	if msg.Unknown != "" && c.to.Unknown == "" { // otherwise the question about the whole move covers it
		c.add(Risk{Code: UnknownLimits, Level: Refuse, OfMessage: true, Detail: msg.Unknown})
	}
	if len(msg.Dropped) > 0 {
		c.addMessageRisk(DroppedProperty, Refuse, msg.Dropped...)
	}
	if len(msg.LeftInWrapper) > 0 {
		c.addMessageRisk(WrapperFields, Note, msg.LeftInWrapper...)
	}
	if msg.Rehashed {
		c.addMessageRisk(Partitioner, Note)
	}
	if msg.StuckCounter != "" {
		c.addMessageRisk(StuckCounter, Refuse, msg.StuckCounter)
	}
	if msg.Untransformed {
		c.addMessageRisk(Untransformed, Refuse)
	}
	if msg.Republisher != "" {
		c.addMessageRisk(RetryPermission, Note, msg.Republisher)
	}
	if msg.OtherNamespace != "" {
		c.addMessageRisk(OtherNamespace, Note, msg.OtherNamespace)
	}
}

// checkRepeatedWork checks whether the copy would repeat work: the message may have succeeded after all, or somebody
// may have sent it again already. [Message] explains each fact.
func (c *checker) checkRepeatedWork() {
	msg := &c.move.Message
	if msg.Inferred {
		c.addMessageRisk(InferredFailure, Note)
	}
	if msg.RedrivenBy != "" {
		c.addMessageRisk(Redriven, Refuse, msg.RedrivenBy)
	} else if msg.ReadBy != "" {
		c.add(Risk{Code: ReadByOthers, Level: Note, OfMessage: true, Names: []string{msg.ReadBy}, Detail: msg.SourceSearch})
	}
	switch {
	case msg.SentFrom != "":
		c.add(Risk{Code: Duplicate, Level: Refuse, OfMessage: true, Queue: msg.SentFrom, Detail: "is part of a replay already"})
	case msg.GoneFrom != "":
		c.add(Risk{Code: Duplicate, Level: Refuse, OfMessage: true, Queue: msg.GoneFrom, Detail: "is no longer there, so it may have been replayed"})
	case msg.AbsentFrom != "":
		c.addMessageRisk(MissingCopy, Note, msg.AbsentFrom)
	case len(msg.AlsoIn) > 0:
		c.addMessageRisk(OtherCopies, Note, msg.AlsoIn...)
	}
}

// TooManyFailures reports whether a move should stop: at least half of the sent copies, and minFailedAgain, have
// failed.
func TooManyFailures(failed, sent int64) bool { return failed >= minFailedAgain && 2*failed >= sent }
