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

// This file adds messages to a plan that waits for its next trial. They have higher numbers than all that it has, so its
// cursor reaches them, and each trial takes another message.

// followedMessages is what a plan with a [Retry] knows of the messages that have arrived since it was made.
type followedMessages struct {
	UpTo int64 // the last number that it has looked at

	// Returned counts its failed copies that have reached the store. Retaken of them are items again, so the stored
	// Total and Fates count their messages once more.
	Returned, Retaken int64

	// GaveUp counts those that it leaves to a person. GaveUpAt changes at most once a day.
	GaveUp   int64
	GaveUpAt time.Time
}

func (p retrySchedule) awaitsCopies() bool {
	return p.Fates[FailedAgain]-p.HeldFailedAgain > p.Followed.Returned
}

func (p retrySchedule) followedUpTo() int64 { return max(p.Followed.UpTo, p.Newest) }

// countedOnce returns the plan without the failures that it has taken back.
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

func (p retrySchedule) mayGrow(t *tx) bool {
	return p.Retry != nil && p.Waits() && !p.leased(t) && !p.hasUnsettledItems()
}

// planIntake is the next messages for a waiting plan, among the numbers after one and up to another.
type planIntake struct {
	after, upTo int64
	messages    []*parsedMessage
	originals   map[int64]int64 // of the plan's failed copies, by the number of the copy
	more        bool
}

// tendWaiting gives a waiting plan its new messages, and then lets it take its next step. Several servers may do that at once.
func (s *planScheduler) tendWaiting(ctx context.Context, id int64) error {
	for {
		var in *planIntake
		err := s.db.read(ctx, "looking for a plan's new messages", func(t *tx) error {
			p, err := findPlan(t, id)
			if err == nil && p.retries().mayGrow(t) {
				in, err = p.retries().nextIntake(t)
			}
			return err
		})
		if err != nil || in == nil {
			return err
		}
		err = s.db.write(ctx, "adding messages to a plan", func(t *tx) error { return in.apply(t, id) })
		if err != nil || !in.more {
			return err
		}
	}
}

func (p retrySchedule) nextIntake(t *tx) (*planIntake, error) {
	in := &planIntake{after: p.followedUpTo(), upTo: p.followedUpTo(), originals: map[int64]int64{}}
	if t.Counters[counterGrouped] <= in.after || t.Now.After(p.Retry.Until) {
		return in, nil
	}
	in.upTo = min(t.Counters[counterGrouped], in.after+walkStep)
	seqs, err := p.newerMatches(t, in.after, in.upTo)
	if err != nil {
		return nil, err
	}
	if p.awaitsCopies() {
		for _, it := range p.items(t, `again > 0`) {
			in.originals[it.failedAgainSeq] = it.seq
			if it.failedAgainSeq > in.after && it.failedAgainSeq <= in.upTo {
				seqs = append(seqs, it.failedAgainSeq)
			}
		}
	}
	if len(seqs) > 0 {
		slices.Sort(seqs)
		some, rest := loadBatch(t, slices.Compact(seqs))
		new(originalFinder).find(t, some, p.ID, maxEditChain)
		in.messages = parseMessages(some)
		if len(rest) > 0 {
			in.upTo = rest[0] - 1
		}
	}
	in.more = in.upTo < t.Counters[counterGrouped]
	return in, nil
}

// newerMatches looks only in the plan's own queues: nobody has allowed it any other.
func (p retrySchedule) newerMatches(t *tx, after, upTo int64) (seqs []int64, err error) {
	if !p.Retry.TakesNewer {
		return nil, nil
	}
	defer func(whole *queueScope) { t.scope = whole }(t.scope)
	t.scope = &queueScope{includes: func(in Source) bool {
		return slices.ContainsFunc(p.Targets, func(to Target) bool { return in == Source{to.Broker, to.Queue} })
	}}
	s, err := newSearch(t, p.Filter.Without("upto").Pinned(p.MadeAt, upTo))
	if errors.Is(err, ErrNotFound) { // retention has removed its group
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

func (in *planIntake) apply(t *tx, id int64) error {
	p, err := findPlan(t, id)
	if err != nil || !p.retries().mayGrow(t) || p.retries().followedUpTo() != in.after {
		return err
	}
	before := t.EncodeRecord(p)
	if len(in.messages) > 0 {
		if err := in.addTo(t, p); err != nil {
			return err
		}
	}
	p.Followed.UpTo = in.upTo
	if p.Retry.TakesNewer && p.Newest == in.after {
		p.Newest = in.upTo
	}
	if !in.more {
		p.retries().advanceWaiting(t)
	}
	if t.EncodeRecord(p) != before {
		p.save(t)
	}
	return nil
}

func (in *planIntake) addTo(t *tx, p *planRecord) error {
	p.loadEdit(t)
	pb, err := newPlanBuilder(p)
	if err != nil {
		return err
	}
	pb.limit = MaxPlan
	pb.loadFacts(t)
	pb.tryChanges(in.messages)
	wasIdle := p.Cursor >= p.Last
	copies, newer := in.sort(t, p)
	pb.retake(t, copies)
	total := p.Total
	pb.addMessages(t, newer)
	if p.Total > total {
		systemAct.audit(t, Event{Action: "newer messages added", Plan: p.ID, Count: p.Total - total})
	}
	if wasIdle && len(copies) == 0 && !p.Retry.AfterRelease { // they have only just failed
		p.Retry.NextAt = t.Now.Add(p.Retry.pause())
	}
	return nil
}

// sort gives up on the messages that are beyond a bound, and returns the others.
func (in *planIntake) sort(t *tx, p *planRecord) (copies, newer []*parsedMessage) {
	givenUp := map[string]int64{}
	for _, r := range in.messages {
		isCopy := in.originals[r.seq] != 0
		if isCopy {
			p.Followed.Returned++
		}
		switch why := in.whyGiveUp(t, p.Retry, r); {
		case why != "":
			givenUp[why]++
		case isCopy:
			copies = append(copies, r)
		default:
			newer = append(newer, r)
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

func (in *planIntake) whyGiveUp(t *tx, bounds *Retry, r *parsedMessage) string {
	tries := 0 // a consumer may drop the header that counts replays
	for seq := in.originals[r.seq]; seq != 0 && tries < maxTries; seq = in.originals[seq] {
		tries++
	}
	switch {
	case max(tries, int(r.entry.Replays)) >= bounds.Tries:
		return "they have had all their tries"
	case tries == 0 && t.Now.Sub(cmp.Or(r.firstFailedAt(), r.failedAt)) > bounds.For:
		return "they first failed too long ago"
	case tries == 0 || bounds.AfterRelease:
		return ""
	}
	errorOf := func(seq int64) string { return queryValue[string](t, `SELECT error FROM {facts} WHERE seq = $1`, seq) }
	if now := errorOf(r.seq); !outcome.SameCause(errorOf(in.originals[r.seq]), now) && !fingerprint.LooksTransient(now) {
		return "they now fail with another error"
	}
	return ""
}

// retake adds the plan's failed copies. Its preview has counted their originals.
func (pb *planBuilder) retake(t *tx, copies []*parsedMessage) {
	total := pb.Total
	groups := maps.Clone(pb.Groups)
	targets := slices.Clone(pb.Targets)
	pb.addMessages(t, copies)
	pb.Followed.Retaken += pb.Total - total
	pb.Groups = groups
	copy(pb.Targets, targets)
}
