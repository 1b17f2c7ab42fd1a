package failures

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"hash/maphash"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/internal/rules/outcome"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// This section decides, for each message that matches a new plan's filter, whether the plan takes it. It makes the
// message's item, and adds it to the counts of the [Preview]. Start with [planBuilder.choose].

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
	ownerOf := owningPlans(t, seqs)
	messages := loadStates(t, seqs)
	groupOfBin := pb.linkGroups(t, messages)
	wasLeftInDoubt := leftInDoubt(t, seqs)
	wasSentEdited := sentEdited(t, messages)
	pb.loadRules(t)
	for _, current := range messages {
		m := bySeq[current.seq]
		pb.addSource(Source{pb.brokerNames[m.queueID], sanitize(m.entry.OriginQueue, maxLine)})
		switch {
		case int(pb.Total) == pb.limit:
			pb.Beyond++
		case !pb.mayTake(current):
			countText(&pb.Refused, "its state is "+string(current.state))
		case wasSentEdited[current.seq] && !pb.edits():
			countText(&pb.Refused, "an edited copy was sent, and this plan would send the original: edit it again")
		case ownerOf[current.seq] != nil && ownerOf[current.seq].Stage.Final():
			// Counting it in Taken would advise people to cancel a plan that is cancelled already.
			countText(&pb.Refused, fmt.Sprintf("plan %d is cancelled, but a copy may be on its way: try again in a moment", ownerOf[current.seq].ID))
		case ownerOf[current.seq] != nil:
			pb.Taken[ownerOf[current.seq].ID]++
		default:
			maybeSentBefore := current.state != Waiting || wasLeftInDoubt[current.seq]
			mayRepeat := maybeSentBefore && pb.Kind != Discard
			items = append(items, pb.newItem(t, m, groupOfBin[current.bin], mayRepeat))
		}
	}
	return items
}

func (pb *planBuilder) addSource(source Source) {
	pb.Sources[source.Queue] = true
	if !oneOf(source, pb.Origins...) {
		pb.Origins = append(pb.Origins, source)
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
	isEditingReplay := map[int64]bool{}
	for _, p := range queryPlans(t, `WHERE id = ANY($1)`, plans) {
		isEditingReplay[p.ID] = p.Kind == Replay && p.edits()
	}
	for _, m := range messages {
		edited[m.seq] = isEditingReplay[m.plan]
	}
	return edited
}

// linkGroups records that the plan has messages of these groups, so that a group's audit log shows the plan. For each
// message's [bin], it returns the group that people see: the message's own, or the one to which that was joined.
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
// [Refused]. mayRepeat says that an earlier plan may have delivered the message.
func (pb *planBuilder) newItem(t *tx, m *parsedMessage, group string, mayRepeat bool) planItem {
	it := planItem{seq: m.seq, storedBytes: m.storedBytes}
	storedBodySize := len(m.Message.Body) // before action applies an edit
	a, refusal := pb.action(m.storedMessage)
	refusal = cmp.Or(refusal, pb.changeResults[m.seq].refusal)

	// A queue's limit in bytes counts the copy, which may be larger than the stored message.
	sentBodySize := len(m.unedited().Message.Body)
	it.storedBytes += max(pb.changeResults[m.seq].growth, sentBodySize-storedBodySize, 0)

	// A plan that keeps trying gets more messages after its preview, but must not get more targets.
	_, isKnownTarget := pb.targetIndexes[[2]string{pb.brokerNames[m.queueID], sanitize(a.Target.Queue, maxLine)}]
	if !isKnownTarget && pb.Stage != Choosing {
		refusal = cmp.Or(refusal, "it would go to a queue that was not in the preview")
	}
	if refusal == "" && pb.Kind == Replay {
		refusal = pb.checkMessage(t, m, a, mayRepeat)
	}
	if refusal != "" {
		it.mark = Refused
		it.note = sanitize(refusal, maxLine)
		countText(&pb.Refused, it.note)
		return it
	}
	pb.Total++
	pb.countEarlierEdit(t, m)
	pb.countSentToOwner(m)
	pb.Last = max(pb.Last, m.seq)
	pb.Places[m.queueID] = true // its copy should arrive there again if it fails
	pb.hash.Write(binary.AppendVarint(nil, m.seq))
	countText(&pb.Groups, group)
	if pb.Kind != Discard {
		it.target = pb.countTarget(pb.brokerNames[m.queueID], a, m)
	}
	if mayRepeat {
		it.note = sentBeforeNote
	}
	hasDuplicate := pb.recordIdentity(m)
	if hasDuplicate || mayRepeat || m.maybeDuplicate {
		pb.Twins++
	}
	collectsReceipts := !t.mirrored()
	pb.trialTimeout = max(pb.trialTimeout, m.timeToFailAgain(collectsReceipts))
	return it
}

// checkMessage applies those checks of a replay that need no broker, so that the preview shows their refusals. A server
// checks again before it sends.
func (pb *planBuilder) checkMessage(t *tx, m *parsedMessage, a broker.Action, mayRepeat bool) (refusal string) {
	move := pb.move() // the request, as package queues checks it
	move.Message = moves.FactsOf(m.Stored, a, pb.secrets)
	if pb.Edit == nil && !mayRepeat { // look for a duplicate of m that is sent from another dead-letter queue
		move.Message.SentFrom = pb.history.sentFrom(t, m)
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
	// Each of a message's ids is compared, because a copy may have gained failure headers, with an id that its original
	// lacks.
	//
	// If a message has no message id, only a header from a replay, a give-back or an import links it to its copy. Those
	// of replays and give-backs contain the number of the original, so "#" and that number serve as an id. A copy from
	// another store may thus be mistaken for a duplicate of our message with that number and the same body. A needless
	// warning is better than a missing one.
	ids := []string{m.id(), m.entry.MessageID}
	if m.entry.MessageID == "" {
		imported, _ := m.Message.Headers[broker.HeaderImported].(string)
		ids = []string{m.id(), fmt.Sprint("#", m.seq), imported, m.entry.ReplayID}
	}
	bodyHash := maphash.Bytes(pb.seed, m.Message.Body)
	var keys []uint64
	for _, name := range ids {
		if id, isOfPlan := parseReplayID(name); isOfPlan {
			name = fmt.Sprint("#", id.seq)
		} else if name == "" || name == m.entry.ReplayID { // all copies of a replay without a plan share that id
			continue
		}
		key := bodyHash ^ maphash.Comparable(pb.seed, [2]string{name, m.entry.OriginQueue})
		keys = append(keys, key)
		duplicate = duplicate || pb.seenIdentities[key]
	}
	for _, key := range keys {
		pb.seenIdentities[key] = true
	}
	return duplicate
}

// countTarget adds a message to the counts of the queue to which it goes, and returns that target's index.
func (pb *planBuilder) countTarget(brokerName string, a broker.Action, m *parsedMessage) int {
	queue := sanitize(a.Target.Queue, maxLine)
	i := pb.targetIndex(brokerName, queue)
	pb.Targets[i].Count++
	pb.Targets[i].Bytes += int64(len(m.Message.Body) + pb.changeResults[m.seq].growth)
	if !pb.LargeHeaders && pb.Kind != Answer {
		pb.LargeHeaders = triage.LargeHeaders(m.Message, pb.Kind == Replay)
	}
	if m.entry.Reason != "" && m.entry.OriginQueue == queue { // only Holdfast records a reason
		pb.Targets[i].Ours = true
	}
	if m.entry.Library != "" && triage.NeedsRetryPermission(m.Stored, a) {
		pb.Targets[i].Republisher = cmp.Or(pb.Targets[i].Republisher, triage.Republisher(m.Stored))
	}
	pb.Targets[i].FailedIn = sanitize(m.entry.Release, maxName) // messages come oldest first, so the newest one wins
	return i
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

// timeToFailAgain is how long a copy of the message may take to fail again: see [Request].Patience. receipts says
// whether the store collects the reports of Holdfast's consumers.
func (m *parsedMessage) timeToFailAgain(receipts bool) time.Duration {
	e := &m.entry
	expectsReport := receipts && e.Reason != "" && e.ErrorType != queues.ParkedByHandType
	return outcome.Failure{
		Began: cmp.Or(e.FirstFailedAt, e.Timestamp), Ended: m.failedAt, Attempts: e.Attempt, Replayed: e.Replays > 0, Reports: expectsReport,
	}.TimeToRepeat()
}
