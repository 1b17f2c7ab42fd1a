package failures

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/rules/outcome"
)

// An ordinary replay stops when its [Trial] fails, and waits for a person. A replay with a [Retry] pauses instead, and
// makes another trial later, as during an outage. Between two trials it takes on its own failed copies and newer
// failures.

// RetryOptions bound a replay that keeps trying.
type RetryOptions struct {
	// For is how long the plan goes on, up to 30 days. 0 means a day. A newer message does not join the plan if its
	// first failure is longer ago than that.
	For time.Duration `json:"for_ns"`

	// Tries is how often one message may be replayed, up to 100. 0 means 10.
	Tries int `json:"tries"`

	// Interval is the first pause, from a second to an hour. It doubles after each trial in which nothing succeeds, up
	// to an hour. 0 means a minute.
	Interval time.Duration `json:"interval_ns"`

	// AfterRelease makes a trial after each new release instead, and ends the plan when one succeeds.
	AfterRelease bool `json:"after_release,omitempty"`
}

const (
	maxRetryPeriod   = 30 * day
	maxRetryInterval = time.Hour
	maxTries         = 100
	defaultTries     = 10

	// failedCopiesTimeout is how long the trial of a new release waits for the failed copies of the previous trial to
	// reach the store.
	failedCopiesTimeout = time.Minute
)

// Retry is the state of a replay that repeats its trial by itself. Between two trials its stage is [Paused].
type Retry struct {
	RetryOptions
	Until time.Time `json:"until"` // when it gives up

	// TakesNewer is true if the plan also takes messages that fail later in its target queues, and match its filter.
	TakesNewer bool `json:"takes_newer,omitempty"`

	// FailedTrials counts the failed trials in a row, for the backoff. NextAt is the earliest time of the next trial.
	// It is zero unless the plan is waiting out an interval.
	FailedTrials int       `json:"failed_trials,omitempty"`
	NextAt       time.Time `json:"next_at,omitzero"`
}

// Waits reports whether the plan is paused, but will go on without a person: after an interval, or after a release. Its
// Note has the details.
func (p *Plan) Waits() bool {
	awaitsInterval := p.Stage == Paused && p.Retry != nil && !p.Retry.NextAt.IsZero()
	return awaitsInterval || p.PausedForRelease()
}

func (o RetryOptions) withDefaults() (RetryOptions, error) {
	o.For = cmp.Or(o.For, day)
	o.Tries = cmp.Or(o.Tries, defaultTries)
	o.Interval = cmp.Or(o.Interval, time.Minute)
	switch {
	case o.For < time.Second || o.For > maxRetryPeriod:
		return o, errorf(ErrInvalid, "a plan keeps trying for a second to 30 days, not for %v", o.For)
	case o.Tries < 0 || o.Tries > maxTries:
		return o, errorf(ErrInvalid, "a message gets 1 to %d tries, not %d", maxTries, o.Tries)
	case o.Interval < time.Second || o.Interval > maxRetryInterval:
		return o, errorf(ErrInvalid, "the first interval is a second to an hour, not %v", o.Interval)
	}
	return o, nil
}

// KeepTrying starts a replay that repeats its trial until that succeeds, and then sends the rest. Copies that fail in
// the same way join the plan again, and so do later messages that match. If the [Policy] demands approvals, the plan
// needs a new one.
func (ps Plans) KeepTrying(ctx context.Context, id int64, o RetryOptions, by Act) error {
	o, err := o.withDefaults()
	if err != nil {
		return err
	}
	return ps.change(ctx, id, by, "schedule", []Stage{Ready, Paused, Stopped}, func(t *tx, p *planRecord) error {
		if why := p.retries().whyImpossible(t); why != "" {
			return errorf(ErrConflict, "plan %d cannot keep trying: %s", id, why)
		}
		if err := p.held().checkSchedule(); err != nil {
			return err
		}
		hasFixedMessages := p.Limit != 0 || p.Edit != nil || p.Filter.Has("number")
		p.Retry = &Retry{RetryOptions: o, Until: t.Now.Add(o.For), TakesNewer: !hasFixedMessages}
		p.Approver = ""
		p.Hash = fmt.Sprintf("%.6x", sha256.Sum256(fmt.Append(nil, p.Hash, o))) // an approval must cover the options too
		by.audit(t, Event{Action: "told to keep trying", Plan: id, Detail: fmt.Sprintf("for %v, each message at most %d times", o.For, o.Tries)})
		p.retries().schedule(t, o.AfterRelease, by)
		return nil
	})
}

// retrySchedule groups the methods of a plan that goes on by itself, after an interval or a release. It has no state of
// its own.
type retrySchedule struct{ *planRecord }

func (p *planRecord) retries() retrySchedule { return retrySchedule{p} }

// whyImpossible says why the plan cannot keep trying, or returns "". Such a plan must learn of each copy that fails.
func (p retrySchedule) whyImpossible(t *tx) string {
	allSendReceipts := !slices.ContainsFunc(p.Targets, func(to Target) bool { return !to.Ours })
	switch {
	case t.mirrored() || p.Kind != Replay:
		return "only a replay in the store of holdfast serve can"
	case p.NoTrial:
		return "it has no trial"
	case p.redirects():
		return "it sends to another queue, whose failures may not reach the store"
	case p.edits() && !allSendReceipts:
		return "its consumer sends no receipts, and an edited copy that fails may not be recognised"
	}
	return ""
}

// schedule starts a plan that goes on by itself, or asks for its approval.
func (p retrySchedule) schedule(t *tx, afterRelease bool, by Act) {
	// A plan from an older release has no list of the queues in which its messages failed. Fill it now, or the queues
	// of the messages that join later would look like the whole list.
	if len(p.Origins) == 0 && !p.redirects() {
		p.Origins = p.sources(t)
	}
	p.held().leaveToConsumer(t)
	p.Starter = by.By
	p.Trial.Waived = false
	p.AwaitsRelease = afterRelease
	happened := "started"
	then := "keeps trying"
	if afterRelease {
		p.Releases = make([]releaseWatch, len(p.Targets))
		happened = "is scheduled for a release"
		then = "is scheduled for the next release"
	}
	if loadPolicy(t).Approval && p.Approver == "" {
		p.enterStage(t, Asked, by, "needs approval")
		p.Note = "once approved, it " + then
		return
	}
	p.start(t, by, happened)
}

// advance is the part of [planRecord.advanceStage] for a plan with a [Retry]. It reports false if the ordinary rules
// decide what comes next. Unlike an ordinary plan, this one waits for its last outcomes, so that it can try the failed
// copies again.
func (p retrySchedule) advance(t *tx) (decided bool) {
	tr := &p.Trial
	switch {
	case p.Retry == nil:
		return false
	case t.Now.After(p.Retry.Until):
		p.end(t)
		return true
	case p.trial().failed() && p.needsPerson(t):
		return false
	case p.trial().failed():
		p.awaitNextTrial(t, systemActf("%d of %d failed again: %s", tr.Failed, tr.Sent, tr.Error), "failed its trial")
		return true
	case !p.reachedAllStored():
		return false
	}

	// It has sent all that it has. Copies on which no consumer reports succeed if no failure comes for long enough.
	lacksOutcomes := tr.Heard < tr.Sent
	if lacksOutcomes {
		if waitedLongEnough := p.trial().trackSilence(t); !waitedLongEnough {
			return true
		}
	}
	if p.Retry.AfterRelease { // the release works, so the plan finishes
		return false
	}
	if lacksOutcomes {
		p.trial().assumeSuccess(t)
	}
	p.awaitNextTrial(t, systemAct, "has sent all")
	return true
}

// needsPerson reports whether a failed trial must stop the plan. That is so if a copy could not be sent, or if a new
// release fails with another error than the original.
func (p retrySchedule) needsPerson(t *tx) bool {
	if p.Trial.Unsent > 0 {
		return true
	}
	if !p.Retry.AfterRelease {
		return false
	}
	// An item's note has the error of its failed copy, which leads to the error of the message that was replayed.
	originalError := queryValue[string](t, `SELECT f.error FROM {items} i JOIN {facts} f ON f.seq = i.seq WHERE i.plan_id = $1 AND i.note = $2 LIMIT 1`, p.ID, p.Trial.Error)
	return !outcome.SameCause(originalError, p.Trial.Error)
}

// awaitNextTrial pauses the plan until its next trial. by and happened are for the audit log.
func (p retrySchedule) awaitNextTrial(t *tx, by Act, happened string) {
	retry := p.Retry
	switch {
	case !p.trial().failed():
		retry.FailedTrials = 0
	case p.Trial.Heard > p.Trial.Failed: // some copies have succeeded, so the backoff starts again
		retry.FailedTrials = 1
	default:
		retry.FailedTrials++
	}
	p.enterStage(t, Paused, by, happened)
	if retry.AfterRelease {
		p.awaitAnotherRelease()
		return
	}
	retry.NextAt = t.Now.Add(retry.pause())
	p.Note = p.waitingNote()
}

// pause returns the time until the next trial: Interval, doubled for each failed trial after the first.
func (r *Retry) pause() time.Duration {
	const maxDoublings = 12 // enough to get from a second to an hour
	doublings := min(max(r.FailedTrials-1, 0), maxDoublings)
	return min(r.Interval<<doublings, maxRetryInterval)
}

func (p retrySchedule) waitingNote() string {
	switch {
	case !p.reachedAllStored():
		return "tries again at " + p.Retry.NextAt.Format(time.TimeOnly) + " UTC"
	case p.Awaited() > 0 || p.awaitsFailedCopies():
		return "expects the results of its copies"
	}
	return "has nothing to send, and watches for new failures"
}

// advanceWaiting ends a plan that is between two trials, or starts its next trial if that is due.
func (p retrySchedule) advanceWaiting(t *tx) {
	retry := p.Retry
	sentAll := p.reachedAllStored()
	heardAll := p.Awaited() == 0 && !p.awaitsFailedCopies()
	watchesForNewer := retry.TakesNewer && !retry.AfterRelease
	switch {
	case t.Now.After(retry.Until):
		p.end(t)
	case sentAll && heardAll && !watchesForNewer:
		p.enterStage(t, Finished, systemAct, "finished")
	case retry.AfterRelease: // it waits on, until startIfReleased starts its next trial
	case sentAll || t.Now.Before(retry.NextAt):
		p.Note = p.waitingNote()
	case p.Approver == "" && loadPolicy(t).Approval: // the policy has changed since its start
		p.enterStage(t, Stopped, systemActf("plans need an approval now: start it again"), "stopped")
	default:
		p.start(t, systemAct, "tried again")
	}
}

// end is called when the time to keep trying is over. A plan with messages left stops, and becomes an ordinary one that
// a person can start.
func (p retrySchedule) end(t *tx) {
	if p.reachedAllStored() {
		p.enterStage(t, Finished, systemAct, "finished")
		return
	}
	p.enterStage(t, Stopped, systemActf("it gave up after %s", textfmt.Age(p.Retry.For)), "gave up")
	p.AwaitsRelease = false
	p.Retry = nil
}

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

// memoFinishedUnattended is the kind of a [Memo], a small record that expires. It names a finished plan which has kept
// trying, or has waited for a release.
const memoFinishedUnattended = "released plan"

// listForResultNotification lists a finished plan in a memo for a day, so that [resultNotifications] finds it although
// it is no longer open.
func (p retrySchedule) listForResultNotification(t *tx) {
	t.Upsert(failuredb.Row{Table: "memos", Key: "kind name", Keep: "until_at value"},
		memoFinishedUnattended, strconv.FormatInt(p.ID, 10), microsOf(t.Now.Add(day)), "")
}

// resultNotifications returns the notifications about plans that go on by themselves, which no person watches. One is
// due if a plan has given up on messages, and one when it has finished and its outcomes are in or overdue.
func resultNotifications(t *tx) (all []Notification) {
	for _, p := range openPlans(t) {
		// Both loops start from the notification of a stopped plan, which has the plan's owners, and reword it.
		if gaveUpAt := p.Followed.GaveUpAt; t.Now.Sub(gaveUpAt) < day {
			n := p.stopNotification(t)
			n.Kind = "gave_up"
			n.ID = fmt.Sprintf("gave_up/%d/%d", p.ID, gaveUpAt.Unix())
			n.Text = fmt.Sprintf("Plan %d has given up on %s, and keeps trying any others", p.ID, textfmt.Amount(p.Followed.GaveUp, "message"))
			all = append(all, n)
		}
	}
	for _, memo := range queryMemos(t, memoFinishedUnattended, `ORDER BY until_at`) {
		id, _ := strconv.ParseInt(memo.Key, 10, 64) // an error gives 0, for which no plan is found
		p, err := findPlan(t, id)
		if err != nil {
			continue
		}
		if p.Awaited() > 0 && t.Now.Sub(p.ChangedAt) < outcomeTimeout {
			continue
		}
		n := p.stopNotification(t)
		n.ID = "plan_finished/" + memo.Key
		n.Kind = "plan_finished"
		when := "and no longer keeps trying"
		if p.Release != "" {
			when = "after release " + p.Release
		}
		p.Plan = p.retries().countedOnce()
		n.Text = fmt.Sprintf("Plan %d has finished %s. Of %s: %d done, %d failed again, %d without news, %d not sent",
			id, when, textfmt.Amount(p.Total, "message"), p.Fates[Done], p.Failed(), p.Fates[Sent]+p.Fates[NoNews]+p.InDoubt, sum(p.Skipped))
		all = append(all, n)
	}
	return all
}
