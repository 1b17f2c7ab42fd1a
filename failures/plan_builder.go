package failures

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"hash"
	"hash/maphash"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/envelope"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/outcome"
	"github.com/holdfast-mq/holdfast/internal/rules/unchecked"
	"github.com/holdfast-mq/holdfast/triage"
)

// This file makes a plan. [planBuilder.build] selects the messages, stores the plan, and then adds the messages in
// batches. plan_builder_items.go decides about each message, and counts it in the preview.

// New makes a plan of the messages that match now, and returns it with its preview. It changes
// no message before [Plans.Start]. It needs a reason. If it cannot take any of the messages, the
// plan is [Cancelled], and its preview says why.
func (ps Plans) New(ctx context.Context, r Request, by Act) (Plan, error) {
	return ps.newOf(ctx, r, nil, by)
}

// newOf is [Plans.New] for the messages with these numbers. If numbers is nil, the filter selects them.
func (ps Plans) newOf(ctx context.Context, r Request, numbers []int64, by Act) (Plan, error) {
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
	p := &planRecord{Plan: Plan{Request: r, Stage: Choosing, Author: by.By, Why: by.Why}, Secret: randomToken(), Operators: true, Again: r.Again(), Places: map[int64]bool{}}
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
		for _, b := range s.bins {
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
	copies         *replayHistory         // finds the dead letters that repeat one in another queue
	origins        queues.Origins         // where the messages of a redirected replay have failed
	patience       time.Duration          // the longest time that a message may take to fail again
	limit          int                    // the most messages to take
	tried          map[int64]changeResult // what Changes do to the current batch, by message number
	earlierEdits   []*planRecord          // the other plans that edit; nil until a message needs them
	holds          []holdAnswer           // the matching messages that are held on the broker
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

func (pb *planBuilder) loadFacts(t *tx) {
	for _, place := range loadDrainedQueues(t) {
		pb.brokerNames[place.id] = place.Broker
	}
	pb.copies = newReplayHistory(pb.brokerNames)
	pb.loadRules(t)
}

// findHeld asks for the matching messages that are held on the broker, and reports whether there are any. It must run
// before the store is searched: the filter may name a group that has only held messages, which the search would reject
// as unknown.
func (pb *planBuilder) findHeld(ctx context.Context) (matches bool, err error) {
	pb.holds, err = findHeld(ctx, pb.db, holdRequest{Request: pb.Request})
	for _, answer := range pb.holds {
		matches = matches || len(answer.Messages)+len(answer.Refused) > 0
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

func (pb *planBuilder) build(ctx context.Context, by Act) error {
	someHeld, err := pb.findHeld(ctx)
	if err != nil {
		return err
	}
	selecting, unjudged := unchecked.Collect(ctx)
	seqs, beyond, err := pb.selectMessages(selecting)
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
	var first int64
	if len(seqs) > 0 {
		first = seqs[0]
		pb.Newest = seqs[len(seqs)-1]
	}
	if err := pb.open(ctx, first, by); err != nil {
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
	_ = pb.updatePlan(cleanup, func(t *tx) { pb.enterStage(t, Cancelled, systemActf("%v", err), "cancelled") }) // if this fails, a server cancels it later
	return err
}

// addAll adds messages until the plan has reached its limit, and counts the rest as Beyond.
func (pb *planBuilder) addAll(ctx context.Context, seqs []int64) (err error) {
	report := progressOf(ctx, min(len(seqs), pb.limit))
	for err == nil && len(seqs) > 0 && int(pb.Total) < pb.limit {
		// Some messages may be refused, so even a plan that lacks only a few reads a whole batch.
		n := min(len(seqs), max(pb.limit-int(pb.Total), batchLimits.Messages))
		err = forEachBatch(ctx, pb.db, seqs[:n], func(some []storedMessage) error {
			report(len(some))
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

// progressOf returns a function that counts the messages which were read, and reports the percentage as [WithProgress]
// asks.
func progressOf(ctx context.Context, total int) func(more int) {
	done := 0
	return func(more int) {
		done += more
		if report, wanted := ctx.Value(progressKey{}).(func(int)); wanted {
			report(min(100, 100*done/total))
		}
	}
}

// open stores the plan, still without messages. A dry run only prepares it. first is the number of the first match, to
// which an [Edit] applies.
func (pb *planBuilder) open(ctx context.Context, first int64, by Act) error {
	if pb.dry != nil {
		return pb.db.read(ctx, dryRunOperation, func(t *tx) error { return pb.prepare(t, first) })
	}
	return by.transact(ctx, pb.db, "making a plan", func(t *tx) error { return pb.begin(t, first, by) })
}

// prepare initializes the preview, loads what the builder needs from the store, and checks an edit against its message.
func (pb *planBuilder) prepare(t *tx, first int64) error {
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
		edited := loadMessages(t, []int64{first})
		pb.findOriginals(t, edited)
		for _, m := range edited {
			if err := pb.Edit.check(m.unedited().Stored, pb.Kind); err != nil {
				return err
			}
		}
	}
	return nil
}

func (pb *planBuilder) begin(t *tx, first int64, by Act) error {
	if err := pb.prepare(t, first); err != nil {
		return err
	}
	releaseAbandonedPlans(t, by)
	pb.ID = t.NextID("plans")
	pb.hash.Write([]byte(t.EncodeRecord(pb.Request)))
	if pb.edits() {
		// The edit may have values that a reader of the hash must not see. Without a salt, they could try out values until
		// the hash fits.
		pb.hash.Write([]byte(rand.Text()))
	}
	if e := pb.Edit; e != nil {
		head := envelope.Append(nil, e.message())
		t.Exec(`INSERT INTO {edits} (plan_id, seq, envelope, body) VALUES ($1, $2, $3, $4)`, pb.ID, first, head, e.Body)
		pb.hash.Write(head)
		pb.hash.Write(e.Body)
	}
	pb.save(t)
	return nil
}

// updatePlan writes to the plan, unless somebody has cancelled it.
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

func (pb *planBuilder) addBatch(ctx context.Context, parsed []*parsedMessage) error {
	pb.tryChanges(parsed)
	if pb.dry != nil {
		return pb.dry.addBatch(ctx, parsed)
	}
	return pb.updatePlan(ctx, func(t *tx) { pb.addMessages(t, parsed) })
}

func (pb *planBuilder) addMessages(t *tx, parsed []*parsedMessage) {
	var rows []sqlArgs
	for _, it := range pb.choose(t, parsed) {
		rows = append(rows, sqlArgs{pb.ID, it.seq, it.target, it.storedBytes, string(it.mark), it.note})
	}
	t.Insert("items", []string{"plan_id", "seq", "target", "weight", "mark", "note"}, rows)
}

// choose decides which messages of a batch the plan takes, and counts each in the preview. It returns items for those
// that it takes, and for those that [planBuilder.newItem] refuses.
func (pb *planBuilder) choose(t *tx, parsed []*parsedMessage) (items []planItem) {
	if len(parsed) == 0 {
		return nil
	}
	bySeq, seqs := indexBySeq(parsed)
	taken, messages := owningPlans(t, seqs), loadStates(t, seqs)
	roots, doubtful, edited := pb.linkGroups(t, messages), leftInDoubt(t, seqs), sentEdited(t, messages)
	pb.loadRules(t)
	for _, m := range messages {
		message := bySeq[m.seq]
		pb.addSource(Source{pb.brokerNames[message.queueID], sanitize(message.entry.OriginQueue, maxLine)})
		switch {
		case int(pb.Total) == pb.limit:
			pb.Beyond++
		case !pb.mayTake(m):
			countText(&pb.Refused, "its state is "+string(m.state))
		case edited[m.seq] && !pb.edits():
			countText(&pb.Refused, "an edited copy was sent, and this plan would send the original: edit it again")
		case taken[m.seq] != nil && taken[m.seq].Stage.Final(): // for Taken, people are advised to cancel the other plan
			countText(&pb.Refused, fmt.Sprintf("plan %d is cancelled, but a copy may be on its way: try again in a moment", taken[m.seq].ID))
		case taken[m.seq] != nil:
			pb.Taken[taken[m.seq].ID]++
		default:
			it := pb.newItem(t, message, roots[m.bin], pb.Kind != Discard && (m.state != Waiting || doubtful[m.seq]))
			items = append(items, it)
		}
	}
	return items
}

func (pb *planBuilder) addSource(in Source) {
	pb.Sources[in.Queue] = true
	if !oneOf(in, pb.Origins...) {
		pb.Origins = append(pb.Origins, in)
	}
}

// sentEdited reports, by message number, whether the last plan of a message has sent it with an edit.
func sentEdited(t *tx, messages []messageState) map[int64]bool {
	edited := map[int64]bool{}
	var plans []int64
	for _, m := range messages {
		if !oneOf(m.state, Waiting, Answered) {
			plans = append(plans, m.plan)
		}
	}
	if len(plans) == 0 {
		return edited
	}
	editing := map[int64]bool{}
	for _, p := range queryPlans(t, `WHERE id = ANY($1)`, plans) {
		editing[p.ID] = p.Kind == Replay && p.edits()
	}
	for _, m := range messages {
		edited[m.seq] = editing[m.plan]
	}
	return edited
}

// linkGroups records that the plan has messages of these groups, so that a group's audit log shows the plan. It returns
// the id of the root group of each message's bin.
func (pb *planBuilder) linkGroups(t *tx, messages []messageState) map[int64]string {
	var bins []int64
	for _, m := range messages {
		bins = append(bins, m.bin)
	}
	if pb.dry == nil {
		t.InsertMissing(`INSERT INTO {plan_groups} (group_id, plan_id) SELECT group_id, CAST($1 AS integer) FROM {bins} WHERE id = ANY($2)`, pb.ID, bins)
	}
	roots := map[int64]string{}
	var b namedBin
	t.Each(`SELECT b.id, g.root FROM {bins} b JOIN {groups} g ON g.id = b.group_id WHERE b.id = ANY($1)`, sqlArgs{bins}, sqlArgs{&b.id, &b.root}, func() { roots[b.id] = b.root })
	return roots
}

// newItem checks one message, and counts it in the preview. If the plan must not send it, the item has the mark
// [Refused]. repeat says that an earlier plan may have delivered the message.
func (pb *planBuilder) newItem(t *tx, m *parsedMessage, group string, repeat bool) planItem {
	it := planItem{seq: m.seq, storedBytes: m.storedBytes}
	size := len(m.Message.Body)
	a, refusal := pb.action(m.storedMessage)
	it.storedBytes += max(pb.tried[m.seq].growth, len(m.unedited().Message.Body)-size, 0) // a limit in bytes counts the copy
	refusal = cmp.Or(refusal, pb.tried[m.seq].refusal)
	if _, known := pb.targetIndexes[[2]string{pb.brokerNames[m.queueID], sanitize(a.Target.Queue, maxLine)}]; !known && pb.Stage != Choosing {
		refusal = cmp.Or(refusal, "it would go to a queue that was not in the preview")
	}
	if refusal == "" && pb.Kind == Replay {
		refusal = pb.checkMessage(t, m, a, repeat)
	}
	if refusal != "" {
		it.mark = Refused
		it.note = sanitize(refusal, maxLine)
		countText(&pb.Refused, it.note)
		return it
	}
	pb.Total++
	pb.countEarlierEdit(t, m)
	pb.countAdopted(m)
	pb.Last = max(pb.Last, m.seq)
	pb.Places[m.queueID] = true
	pb.hash.Write(binary.AppendVarint(nil, m.seq))
	countText(&pb.Groups, group)
	if pb.Kind != Discard {
		it.target = pb.countTarget(pb.brokerNames[m.queueID], a, m)
	}
	if repeat {
		it.note = sentBeforeNote
	}
	if pb.recordIdentity(m) || repeat || m.maybeDuplicate {
		pb.Twins++
	}
	pb.patience = max(pb.patience, m.timeToFailAgain(!t.mirrored()))
	return it
}

// checkMessage applies those checks of a replay that need no broker, so that the preview shows their refusals. A server
// checks again before it sends.
func (pb *planBuilder) checkMessage(t *tx, m *parsedMessage, a broker.Action, repeat bool) (refusal string) {
	move := pb.move()
	move.Message = moves.FactsOf(m.Stored, a, pb.secrets)
	if pb.Edit == nil && !repeat {
		move.Message.SentFrom = pb.copies.sentFrom(t, m)
	}
	if move.Message.SentFrom != "" {
		pb.CopiesIn[m.Queue] = true
	}
	if risk, refused := queues.Refusal(queues.Check(move, queues.FailureQueue{}, queues.Target{})); refused {
		return risk.String()
	}
	if pb.Queue != "" {
		pb.origins.Add(move.Message.Origins, pb.Queue)
	}
	return ""
}

// recordIdentity remembers a message, and reports whether the plan already has a duplicate of it: one with the same
// body, the same source queue, and an id in common. It does not matter how often each was replayed, because after a
// restore the store may have both an original and its copy that failed again.
func (pb *planBuilder) recordIdentity(m *parsedMessage) (duplicate bool) {
	// A message has several ids, because a copy may have gained failure headers, with an id that its original lacks.
	//
	// Without a message id, the header that a replay, a give-back or an import has added links the two. The first two
	// contain the number of the original. So a copy from another store may be mistaken for a duplicate of the message
	// with that number and the same body. A needless warning is better than a missing one.
	names := []string{m.id(), m.entry.MessageID}
	if m.entry.MessageID == "" {
		imported, _ := m.Message.Headers[broker.HeaderImported].(string)
		names = []string{m.id(), fmt.Sprint("#", m.seq), imported, m.entry.ReplayID}
	}
	body := maphash.Bytes(pb.seed, m.Message.Body)
	var keys []uint64
	for _, name := range names {
		if id, isOfPlan := parseReplayID(name); isOfPlan {
			name = fmt.Sprint("#", id.seq)
		} else if name == "" || name == m.entry.ReplayID { // all copies of a replay without a plan share that id
			continue
		}
		key := body ^ maphash.Comparable(pb.seed, [2]string{name, m.entry.OriginQueue})
		keys = append(keys, key)
		duplicate = duplicate || pb.seenIdentities[key]
	}
	for _, key := range keys {
		pb.seenIdentities[key] = true
	}
	return duplicate
}

// targetIndex returns the index of a queue in Targets, and adds the queue if it is new.
func (pb *planBuilder) targetIndex(brokerName, queue string) int {
	key := [2]string{brokerName, queue}
	i, there := pb.targetIndexes[key]
	if !there {
		i = len(pb.Targets)
		pb.targetIndexes[key] = i
		pb.Targets = append(pb.Targets, Target{Broker: brokerName, Queue: queue})
	}
	return i
}

// countTarget adds a message to the counts of the queue to which it goes, and returns that target's index.
func (pb *planBuilder) countTarget(brokerName string, a broker.Action, m *parsedMessage) int {
	queue := sanitize(a.Target.Queue, maxLine)
	i := pb.targetIndex(brokerName, queue)
	pb.Targets[i].Count++
	pb.Targets[i].Bytes += int64(len(m.Message.Body) + pb.tried[m.seq].growth)
	pb.LargeHeaders = pb.LargeHeaders || pb.Kind != Answer && triage.LargeHeaders(m.Message, pb.Kind == Replay)
	if m.entry.Reason != "" && m.entry.OriginQueue == queue { // only Holdfast records a reason
		pb.Targets[i].Ours = true
	}
	if m.entry.Library != "" && triage.NeedsRetryPermission(m.Stored, a) {
		pb.Targets[i].Republisher = cmp.Or(pb.Targets[i].Republisher, triage.Republisher(m.Stored))
	}
	pb.Targets[i].FailedIn = sanitize(m.entry.Release, maxName)
	return i
}

// timeToFailAgain is how long a copy of the message may take to fail again: see [Request].Patience. receipts says
// whether the store collects the reports of Holdfast's consumers.
func (r *parsedMessage) timeToFailAgain(receipts bool) time.Duration {
	e := &r.entry
	reports := receipts && e.Reason != "" && e.ErrorType != queues.ParkedByHandType
	return outcome.Failure{
		Began: cmp.Or(e.FirstFailedAt, e.Timestamp), Ended: r.failedAt, Attempts: e.Attempt, Replayed: e.Replays > 0, Reports: reports,
	}.TimeToRepeat()
}

// followRedirect corrects Places for a plan that sends its messages to another queue. A copy that fails there does not
// come back through the failure queue of its original. So the trial must watch the one in which the target's failures
// have last arrived, if the store has seen any.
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

// finish completes the preview, and makes the plan [Ready]. It cancels a plan without messages.
func (pb *planBuilder) finish(t *tx, by Act) {
	pb.addHeld(t)
	pb.Hash = hex.EncodeToString(pb.hash.Sum(nil)[:6])
	pb.noteMixedOrigins()
	if t.mirrored() {
		pb.adaptToMirror(t)
	}
	if pb.trial().applies() {
		pb.PatienceChosen = pb.Patience != 0
		pb.Patience = cmp.Or(pb.Patience, pb.patience)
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
