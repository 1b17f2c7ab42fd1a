package failures

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/rules/outcome"
)

// This section adds messages to a plan that keeps trying (see [Retry]), while it waits for its next trial. These are
// its own copies that have failed again, and newer failures that match its filter. Both have arrived after all that the
// plan has, so they join its end, and its cursor never goes back. Start with [planScheduler.updateWaitingPlan].

// followedMessages is what a plan with a [Retry] knows of the messages that have arrived since it was made.
type followedMessages struct {
	UpTo int64 // the last message number that the plan has looked at

	// Returned counts the plan's failed copies that have reached the store. Retaken counts those that it has taken on
	// as new items. The stored Total and Fates count such a message once more for each try: see
	// [retrySchedule.countedOnce].
	Returned, Retaken int64

	// GaveUp counts the messages that the plan leaves to a person. Each value of GaveUpAt causes a notification, so it
	// changes at most once a day.
	GaveUp   int64
	GaveUpAt time.Time
}

// awaitsFailedCopies reports whether some copies of stored messages are known to have failed, but have not come back to
// the plan yet.
func (p retrySchedule) awaitsFailedCopies() bool {
	return p.Fates[FailedAgain]-p.HeldFailedAgain > p.Followed.Returned
}

// followedUpTo returns the number of the last message that the plan has considered, when it was made or since.
func (p retrySchedule) followedUpTo() int64 { return max(p.Followed.UpTo, p.Newest) }

// countedOnce returns the plan with the counts that people expect, in which a message counts once however often it was
// tried.
func (p retrySchedule) countedOnce() Plan {
	shown := p.Plan
	shown.GaveUp = p.Followed.GaveUp
	if n := p.Followed.Retaken; n > 0 {
		shown.Total -= n
		shown.Fates = maps.Clone(p.Fates)
		shown.Fates[FailedAgain] -= n
		maps.DeleteFunc(shown.Fates, func(_ State, n int64) bool { return n == 0 })
	}
	return shown
}

// mayGrow reports whether messages may be added now, because the plan waits and no server is working on it.
func (p retrySchedule) mayGrow(t *tx) bool {
	inUse := p.leased(t) || p.hasUnsettledItems()
	return p.Retry != nil && p.Waits() && !inUse
}

// planIntake is one batch of new messages for a waiting plan. It is read in one transaction, and applied in another.
type planIntake struct {
	after, upTo  int64 // it covers the message numbers above after, up to and including upTo
	messages     []*parsedMessage
	replayedFrom map[int64]int64 // by the number of each failed copy of the plan, the message that was replayed
	more         bool            // the store has messages beyond upTo
}

// updateWaitingPlan gives a waiting plan its new messages, and then ends it or starts its next trial if that is due.
// Several servers may do that at once.
func (s *planScheduler) updateWaitingPlan(ctx context.Context, id int64) error {
	for {
		var intake *planIntake
		err := s.db.read(ctx, "looking for a plan's new messages", func(t *tx) error {
			p, err := findPlan(t, id)
			if err == nil && p.retries().mayGrow(t) {
				intake, err = p.retries().nextIntake(t)
			}
			return err
		})
		if err != nil || intake == nil {
			return err
		}
		err = s.db.write(ctx, "adding messages to a plan", func(t *tx) error { return intake.apply(t, id) })
		if err != nil || !intake.more {
			return err
		}
	}
}

func (p retrySchedule) nextIntake(t *tx) (*planIntake, error) {
	intake := &planIntake{after: p.followedUpTo(), upTo: p.followedUpTo(), replayedFrom: map[int64]int64{}}
	// counterGrouped is the newest message that the store has processed.
	if t.Counters[counterGrouped] <= intake.after || t.Now.After(p.Retry.Until) {
		return intake, nil
	}
	intake.upTo = min(t.Counters[counterGrouped], intake.after+walkStep)
	seqs, err := p.newerMatches(t, intake.after, intake.upTo)
	if err != nil {
		return nil, err
	}
	if p.awaitsFailedCopies() {
		for _, it := range p.items(t, `again > 0`) { // the items whose failed copy is stored
			intake.replayedFrom[it.failedAgainSeq] = it.seq
			if it.failedAgainSeq > intake.after && it.failedAgainSeq <= intake.upTo {
				seqs = append(seqs, it.failedAgainSeq)
			}
		}
	}
	if len(seqs) > 0 {
		slices.Sort(seqs)
		some, rest := loadBatch(t, slices.Compact(seqs))
		new(originalFinder).find(t, some, p.ID, maxEditChain)
		intake.messages = parseMessages(some)
		if len(rest) > 0 { // they did not fit into the batch
			intake.upTo = rest[0] - 1
		}
	}
	intake.more = intake.upTo < t.Counters[counterGrouped]
	return intake, nil
}

// newerMatches returns the messages in a range of numbers that match the plan's filter. It searches only the plan's
// target queues, because nobody has allowed the plan to send to any other.
func (p retrySchedule) newerMatches(t *tx, after, upTo int64) (seqs []int64, err error) {
	if !p.Retry.TakesNewer {
		return nil, nil
	}
	outerScope := t.scope
	defer func() { t.scope = outerScope }()
	t.scope = &queueScope{includes: func(in Source) bool {
		return slices.ContainsFunc(p.Targets, func(to Target) bool { return in == Source{to.Broker, to.Queue} })
	}}
	// upTo replaces the filter's own upper bound. An age in the filter still counts from when the plan was made.
	s, err := newSearch(t, p.Filter.Without("upto").Pinned(p.MadeAt, upTo))
	if errors.Is(err, ErrNotFound) { // retention has removed a group that the filter names
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	s.after = max(s.after, after)
	for !s.ended() {
		seqs = append(seqs, s.next(t, walkStep)...)
	}
	return seqs, nil
}

// apply adds the messages to the plan, unless the plan has changed since they were read, as when another server was
// faster.
func (intake *planIntake) apply(t *tx, id int64) error {
	p, err := findPlan(t, id)
	if err != nil || !p.retries().mayGrow(t) || p.retries().followedUpTo() != intake.after {
		return err
	}
	before := t.EncodeRecord(p)
	if len(intake.messages) > 0 {
		if err := intake.addTo(t, p); err != nil {
			return err
		}
	}
	p.Followed.UpTo = intake.upTo
	if p.Retry.TakesNewer && p.Newest == intake.after { // [Preview].Newer must not count these messages as left out
		p.Newest = intake.upTo
	}
	if !intake.more {
		p.retries().advanceWaiting(t)
	}
	if t.EncodeRecord(p) != before {
		p.save(t)
	}
	return nil
}

func (intake *planIntake) addTo(t *tx, p *planRecord) error {
	p.loadEdit(t)
	pb, err := newPlanBuilder(p)
	if err != nil {
		return err
	}
	pb.limit = MaxPlan
	pb.loadFacts(t)
	pb.tryChanges(intake.messages)
	hadSentAll := p.reachedAllStored()
	copies, newer := intake.partition(t, p)
	pb.retake(t, copies)
	totalBefore := p.Total
	pb.addMessages(t, newer)
	if p.Total > totalBefore {
		systemAct.audit(t, Event{Action: "newer messages added", Plan: p.ID, Count: p.Total - totalBefore})
	}
	if hadSentAll && len(copies) == 0 && !p.Retry.AfterRelease {
		// The messages have only just failed, so it waits before it tries them.
		p.Retry.NextAt = t.Now.Add(p.Retry.pause())
	}
	return nil
}

// partition returns the plan's own failed copies, and the newer messages. It leaves out those on which the plan gives
// up, and counts and logs them.
func (intake *planIntake) partition(t *tx, p *planRecord) (copies, newer []*parsedMessage) {
	givenUp := map[string]int64{}
	for _, m := range intake.messages {
		isCopy := intake.replayedFrom[m.seq] != 0
		if isCopy {
			p.Followed.Returned++
		}
		why := intake.whyGiveUp(t, p.Retry, m)
		switch {
		case why != "":
			givenUp[why]++
		case isCopy:
			copies = append(copies, m)
		default:
			newer = append(newer, m)
		}
	}
	for why, n := range givenUp {
		systemActf("%s", why).audit(t, Event{Action: "gave up on messages", Plan: p.ID, Count: n})
		p.Followed.GaveUp += n
		if t.Now.Sub(p.Followed.GaveUpAt) > day {
			p.Followed.GaveUpAt = t.Now
		}
	}
	return copies, newer
}

// whyGiveUp says why the plan must not try a message, or returns "".
func (intake *planIntake) whyGiveUp(t *tx, retry *Retry, m *parsedMessage) string {
	// A consumer may drop the header that counts replays, so also count the plan's own chain of copies.
	tries := 0
	for seq := intake.replayedFrom[m.seq]; seq != 0 && tries < maxTries; seq = intake.replayedFrom[seq] {
		tries++
	}
	switch {
	case max(tries, int(m.entry.Replays)) >= retry.Tries:
		return "they have had all their tries"
	case tries == 0 && t.Now.Sub(cmp.Or(m.firstFailedAt(), m.failedAt)) > retry.For:
		return "they first failed too long ago"
	case tries == 0 || retry.AfterRelease: // after a release, [retrySchedule.needsPerson] compares the errors
		return ""
	}
	errorOf := func(seq int64) string { return queryValue[string](t, `SELECT error FROM {facts} WHERE seq = $1`, seq) }
	newError := errorOf(m.seq)
	oldError := errorOf(intake.replayedFrom[m.seq])
	if !outcome.SameCause(oldError, newError) && !fingerprint.LooksTransient(newError) {
		return "they now fail with another error"
	}
	return ""
}

// retake adds the plan's own failed copies as new items. The counts by group and by target stay as they are, because
// they already have the originals.
func (pb *planBuilder) retake(t *tx, copies []*parsedMessage) {
	totalBefore := pb.Total
	groups := maps.Clone(pb.Groups)
	targets := slices.Clone(pb.Targets)
	pb.addMessages(t, copies)
	pb.Followed.Retaken += pb.Total - totalBefore
	pb.Groups = groups
	copy(pb.Targets, targets)
}
