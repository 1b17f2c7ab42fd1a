package failures

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"hash"
	"hash/maphash"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/message/envelope"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/unchecked"
	"github.com/holdfast-mq/holdfast/triage"
)

// This file makes a plan. [planBuilder.build] selects the messages, stores the plan, and then adds the messages in
// batches. [planBuilder.choose] decides about each message, and counts it in the preview.

// New makes a plan of the messages that match now, and returns it with its preview. It changes
// no message before [Plans.Start]. It needs a reason. If it cannot take any of the messages, the
// plan is [Cancelled], and its preview says why.
func (ps Plans) New(ctx context.Context, r Request, by Act) (Plan, error) {
	return ps.newForNumbers(ctx, r, nil, by)
}

// newForNumbers is [Plans.New] for the messages with these numbers. If numbers is nil, the filter selects them.
func (ps Plans) newForNumbers(ctx context.Context, r Request, numbers []int64, by Act) (Plan, error) {
	if strings.TrimSpace(by.Why) == "" {
		return Plan{}, errorf(ErrInvalid, "a plan needs a reason, for the audit log")
	}
	pb, err := ps.builderFor(ctx, r, by)
	if err != nil {
		return Plan{}, err
	}
	pb.numbers = numbers
	if err := pb.build(ctx, by); err != nil {
		return Plan{}, err
	}
	return ps.Get(ctx, pb.ID)
}

func (ps Plans) builderFor(ctx context.Context, r Request, by Act) (*planBuilder, error) {
	if err := r.check(); err != nil {
		return nil, err
	}
	if err := ps.checkRedirect(ctx, r); err != nil {
		return nil, err
	}
	if r.Edit != nil && r.Edit.Key != "" && ps.db.scope != nil { // the broker may route a rejected copy by its key
		return nil, errorf(ErrOutside, "another routing key may lead to queues that are not yours: to change it, you need all queues")
	}
	p := &planRecord{
		Plan:      Plan{Request: r, Stage: Choosing, Author: by.By, Why: by.Why},
		Secret:    randomToken(),
		Operators: true,      // marks the filter as written in the present syntax
		Again:     r.Again(), // the states, other than Waiting, in which it takes messages
		Places:    map[int64]bool{},
	}
	pb, err := newPlanBuilder(p)
	if err != nil {
		return nil, err
	}
	pb.db = ps.db
	return pb, nil
}

// checkRedirect refuses a plan that would redirect messages to a queue outside the caller's scope. The queue must be in
// the scope on each broker from which the messages came.
func (ps Plans) checkRedirect(ctx context.Context, r Request) error {
	if r.Queue == "" || ps.db.scope.hasEverywhere(r.Queue) {
		return nil
	}
	return ps.db.read(ctx, "checking a plan's queue", func(t *tx) error {
		s, err := newSearch(t, r.Filter)
		if err != nil {
			return err
		}
		var targets []Source
		for _, b := range s.bins { // each bin is a set of messages from one queue that the filter may match
			targets = append(targets, Source{b.broker, r.Queue})
		}
		if len(targets) == 0 || !t.scope.hasAll(targets) {
			return errNotYours(r.Queue)
		}
		return nil
	})
}

func errNotYours(queue string) error {
	return errorf(ErrOutside, "queue %.60q is not one of yours", queue)
}

// planBuilder adds messages to a plan, and computes its preview. It works in short transactions, while the plan's stage
// is [Choosing]. If its process dies meanwhile, a server cancels the plan.
type planBuilder struct {
	*actionBuilder
	db             database
	numbers        []int64                // the messages to take; nil to go by the filter
	brokerNames    map[int64]string       // by the id of a [Place]
	targetIndexes  map[[2]string]int      // into Targets, by broker and queue
	hash           hash.Hash              // becomes [Preview].Hash
	seed           maphash.Seed           // for seenIdentities
	seenIdentities map[uint64]bool        // see [planBuilder.recordIdentity]
	history        *replayHistory         // finds the dead letters that repeat one in another queue
	origins        queues.Origins         // where the messages of a redirected replay have failed
	trialTimeout   time.Duration          // the longest time that a message may take to fail again
	limit          int                    // the most messages to take
	changeResults  map[int64]changeResult // what Changes do to the current batch, by message number
	earlierEdits   []*planRecord          // the other plans that edit; nil until a message needs them
	holds          []holdAnswer           // the matching messages that wait on the broker: see plan_held.go
	dry            *dryRun                // if it is set, nothing is written
}

// newPlanBuilder returns a builder for a new plan, or for one that already has messages and gets more.
func newPlanBuilder(p *planRecord) (*planBuilder, error) {
	actions, err := newActionBuilder(p)
	pb := &planBuilder{
		actionBuilder: actions, hash: sha256.New(), seed: maphash.MakeSeed(), limit: cmp.Or(p.Limit, MaxPlan),
		seenIdentities: map[uint64]bool{}, targetIndexes: map[[2]string]int{}, brokerNames: map[int64]string{},
	}
	for i, target := range p.Targets {
		pb.targetIndexes[[2]string{target.Broker, target.Queue}] = i
	}
	if p.Taken == nil {
		p.Taken = map[int64]int64{}
	}
	if p.CopiesIn == nil {
		p.CopiesIn = map[string]bool{}
	}
	return pb, err
}

// loadFacts loads what the builder needs to judge messages: the names of the brokers, and the rules of the policy.
func (pb *planBuilder) loadFacts(t *tx) {
	for _, place := range loadDrainedQueues(t) {
		pb.brokerNames[place.id] = place.Broker
	}
	pb.history = newReplayHistory(pb.brokerNames)
	pb.loadRules(t)
}

// findHeld asks for the matching messages that are held on the broker, and reports whether there are any. It must run
// before the store is searched: the filter may name a group that has only held messages, which the search would reject
// as unknown.
func (pb *planBuilder) findHeld(ctx context.Context) (matches bool, err error) {
	pb.holds, err = findHeld(ctx, pb.db, holdRequest{Request: pb.Request})
	for _, answer := range pb.holds {
		if len(answer.Messages) > 0 || len(answer.Refused) > 0 {
			matches = true
		}
		// Let the search accept the groups that the filter names and that were found among the held messages.
		pb.db.heldGroups = new(slices.Concat(pb.db.namedHeldGroups(), answer.Named))
	}
	return matches, err
}

func (pb *planBuilder) noMatchError() error {
	var caveats []string
	if pb.Unchecked.Count > 0 {
		caveats = append(caveats, pb.Unchecked.String())
	}
	for _, a := range pb.holds {
		for _, left := range a.LeftOut {
			caveats = append(caveats, "this leaves out "+left.String())
		}
	}
	if len(caveats) > 0 {
		return errorf(ErrNotFound, "no message matches, but %s", strings.Join(caveats, "; "))
	}
	return errorf(ErrNotFound, "no message matches, so there is nothing to %s", strings.ReplaceAll(string(pb.Kind), "-", " "))
}

// build selects the messages, stores the plan, adds the messages, and makes the plan [Ready]. If adding fails, it
// cancels the plan.
func (pb *planBuilder) build(ctx context.Context, by Act) error {
	someHeld, err := pb.findHeld(ctx)
	if err != nil {
		return err
	}
	// The search notes in its context which messages the filter could not judge.
	selectCtx, unjudged := unchecked.Collect(ctx)
	seqs, beyond, err := pb.selectMessages(selectCtx)
	pb.Unchecked = triage.Unchecked(unjudged.Count())
	switch {
	case err != nil:
		return err
	case len(seqs) == 0 && !someHeld && pb.dry == nil:
		return cmp.Or(topicInPlanError(ctx, pb.db, pb.Filter), pb.noMatchError())
	case pb.Edit != nil && len(seqs) > 1:
		return errorf(ErrInvalid, "%d messages match, and an edit or an answer is for one: name it by its number", len(seqs))
	}
	pb.Beyond = beyond
	var firstSeq int64
	if len(seqs) > 0 {
		firstSeq = seqs[0]
		pb.Newest = seqs[len(seqs)-1]
	}
	if err := pb.open(ctx, firstSeq, by); err != nil {
		return err
	}
	err = pb.addAll(ctx, seqs)
	if pb.dry != nil {
		return err
	}
	if err == nil {
		return pb.updatePlan(ctx, func(t *tx) { pb.finish(t, by) })
	}
	cleanup, cancel := context.WithTimeout(context.WithoutCancel(ctx), shutdownGrace)
	defer cancel()
	// If this fails, a server cancels it later.
	_ = pb.updatePlan(cleanup, func(t *tx) { pb.enterStage(t, Cancelled, systemActf("%v", err), "cancelled") })
	return err
}

// addAll adds messages until the plan has reached its limit, and counts the rest in [Preview].Beyond.
func (pb *planBuilder) addAll(ctx context.Context, seqs []int64) (err error) {
	reportRead := progressReporter(ctx, min(len(seqs), pb.limit))
	for err == nil && len(seqs) > 0 && int(pb.Total) < pb.limit {
		// Some messages may be refused, so even a plan that lacks only a few reads a whole batch.
		lacking := pb.limit - int(pb.Total)
		n := min(len(seqs), max(lacking, batchLimits.Messages))
		err = forEachBatch(ctx, pb.db, seqs[:n], func(some []storedMessage) error {
			reportRead(len(some))
			if err := pb.readOriginals(ctx, some); err != nil {
				return err
			}
			return pb.addBatch(ctx, parseMessages(some))
		})
		seqs = seqs[n:]
	}
	pb.Beyond += int64(len(seqs))
	return err
}

// progressReporter returns a function that counts the messages which were read, and reports the percentage as
// [WithProgress] asks.
func progressReporter(ctx context.Context, total int) func(more int) {
	done := 0
	return func(more int) {
		done += more
		if report, wanted := ctx.Value(progressKey{}).(func(int)); wanted {
			report(min(100, 100*done/total))
		}
	}
}

// open stores the plan, still without messages. A dry run only prepares it. firstSeq is the number of the first match,
// to which an [Edit] applies.
func (pb *planBuilder) open(ctx context.Context, firstSeq int64, by Act) error {
	if pb.dry != nil {
		return pb.db.read(ctx, dryRunOperation, func(t *tx) error { return pb.prepare(t, firstSeq) })
	}
	return by.transact(ctx, pb.db, "making a plan", func(t *tx) error { return pb.begin(t, firstSeq, by) })
}

// prepare initializes the preview, loads what the builder needs from the store, and checks an edit against its message.
func (pb *planBuilder) prepare(t *tx, firstSeq int64) error {
	if t.mirrored() && oneOf(pb.Kind, Answer, GiveBack) {
		return errorf(ErrInvalid, "a temporary copy can only replay, edit and discard")
	}
	pb.MadeAt = t.Now
	pb.ChangedAt = t.Now
	pb.Fates = map[State]int64{}
	pb.Sources = map[string]bool{}
	pb.loadFacts(t)
	pb.findOwners(t)
	if pb.Edit != nil {
		edited := loadMessages(t, []int64{firstSeq})
		pb.findOriginals(t, edited)
		for _, m := range edited {
			if err := pb.Edit.check(m.unedited().Stored, pb.Kind); err != nil {
				return err
			}
		}
	}
	return nil
}

// begin gives the plan its id, starts its hash with the request, and stores the plan and its edit.
func (pb *planBuilder) begin(t *tx, firstSeq int64, by Act) error {
	if err := pb.prepare(t, firstSeq); err != nil {
		return err
	}
	releaseAbandonedPlans(t, by)
	pb.ID = t.NextID("plans")
	pb.hash.Write([]byte(t.EncodeRecord(pb.Request)))
	if pb.edits() {
		// The edit may have values that a reader of the hash must not see. Without a salt, they could try out values
		// until the hash fits.
		pb.hash.Write([]byte(rand.Text()))
	}
	if e := pb.Edit; e != nil {
		encodedHeaders := envelope.Append(nil, e.message())
		t.Exec(`INSERT INTO {edits} (plan_id, seq, envelope, body) VALUES ($1, $2, $3, $4)`, pb.ID, firstSeq, encodedHeaders, e.Body)
		pb.hash.Write(encodedHeaders)
		pb.hash.Write(e.Body)
	}
	pb.save(t)
	return nil
}

// updatePlan runs do in a transaction and saves the plan, unless somebody has cancelled it meanwhile.
func (pb *planBuilder) updatePlan(ctx context.Context, do func(*tx)) error {
	return pb.db.write(ctx, "making a plan", func(t *tx) error {
		if stored, err := findPlan(t, pb.ID); err != nil || stored.Stage != Choosing {
			return errorf(ErrConflict, "plan %d was cancelled before it was ready", pb.ID)
		}
		pb.ChangedAt = t.Now
		do(t)
		pb.save(t)
		return nil
	})
}

// followRedirect corrects Places, the failure queues that a trial watches, for a plan that redirects its messages. A
// copy that fails in the new queue may reach another failure queue than its original did. So the trial watches the one
// in which the new queue's failures have last arrived, if the store has seen any.
func (pb *planBuilder) followRedirect(t *tx) {
	if pb.Queue == "" {
		return
	}
	for _, target := range pb.Targets {
		place := queryValue[int64](t, `SELECT b.place FROM {bins} b JOIN {places} p ON p.id = b.place
			WHERE b.queue = $1 AND p.broker = $2 ORDER BY b.last_at DESC LIMIT 1`, target.Queue, target.Broker)
		if place != 0 {
			maps.DeleteFunc(pb.Places, func(id int64, _ bool) bool { return pb.brokerNames[id] == target.Broker })
			pb.Places[place] = true
		}
	}
}

// finish adds the held messages, completes the preview, and makes the plan [Ready]. It cancels a plan without messages.
func (pb *planBuilder) finish(t *tx, by Act) {
	pb.addHeld(t)
	pb.Hash = hex.EncodeToString(pb.hash.Sum(nil)[:6])
	pb.noteMixedOrigins()
	if t.mirrored() {
		pb.adaptToMirror(t)
	}
	if pb.trial().applies() { // it will send a few messages first, and wait up to Patience for their outcomes
		pb.PatienceChosen = pb.Patience != 0
		pb.Patience = cmp.Or(pb.Patience, pb.trialTimeout)
		pb.followRedirect(t)
	}
	pb.enterStage(t, Ready, by, "planned")
	if pb.Total == 0 {
		pb.enterStage(t, Cancelled, systemActf("it can take none of the messages that match"), "cancelled")
	}
}

// noteMixedOrigins fills [Preview].MixedOrigins, unless all messages may have failed in the same queue.
func (pb *planBuilder) noteMixedOrigins() {
	if len(pb.origins.Common) == 0 {
		pb.MixedOrigins = pb.origins.Seen
	}
}

// selectMessages returns the numbers of the messages to consider, oldest first, and how many more match beyond
// [MaxPlan].
func (pb *planBuilder) selectMessages(ctx context.Context) (seqs []int64, beyond int64, err error) {
	if pb.numbers != nil {
		return pb.numbers, 0, nil
	}
	return oldestMatches(ctx, pb.db, pb.Filter, MaxPlan)
}
