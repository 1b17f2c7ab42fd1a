package failures

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
)

// The store of a [Mirror] has only copies, and the messages themselves are still in their queues. So its plans do not
// publish from the store. For each batch they scan the queues, recognise the originals by their digests, and have the
// driver replay or drop them. [mirrorSender.send] starts a [planScan] for each queue.

// adaptToMirror adjusts a new plan in a mirror. The plan never repeats a message in doubt, because a second scan could
// take an equal one that is not part of the plan. If scans have side effects, it gets no trial, because each step would
// be another scan.
func (pb *planBuilder) adaptToMirror(t *tx) {
	pb.LeaveDoubtful = true
	if pb.Total > 0 && pb.Held.WithoutTrial == pb.Total {
		pb.NoTrial = true
	}
	for _, place := range loadDrainedQueues(t) {
		if !pb.Places[place.id] {
			continue
		}
		if cost := t.SettingText(sideEffectKey(place.id)); cost != "" {
			pb.NoTrial = true
			pb.SideEffects = append(pb.SideEffects, fmt.Sprintf("each start of this plan browses %s once more: %s", place.Queue, cost))
		}
	}
}

// mirrorSender is the [batchSender] of one plan in a mirror.
type mirrorSender struct {
	mirror  *Mirror
	rate    atomic.Uint64 // the plan's latest Rate, as the bits of a float64; it may change during a scan
	limiter wait.Limiter

	originals map[int64]*storedMessage // the unedited originals of the current batch's edited copies, by their number
}

func (*mirrorSender) fromStore() bool { return false }

func (ms *mirrorSender) askForOutcome(ctx context.Context, bp *batchPublisher, brokerName string, a broker.Action) {
	ms.mirror.outcomes.watch(ctx, bp.brokers[brokerName], a, ms.mirror.server.tasks.Logger)
}

func (ms *mirrorSender) hearsOutcomes(b *Broker) bool { return ms.mirror.outcomes.canWatch(b) }

// fitting returns all items, because a mirror's batch loads no bodies.
func (*mirrorSender) fitting(items []planItem) []planItem { return items }

// finish has nothing to do, because send calls removeCopies after each batch.
func (*mirrorSender) finish(context.Context, *batchPublisher) error { return nil }

// batchSize allows one batch at a time. It does not wait for the plan's rate, because the scan paces each message: see
// awaitTurn.
func (ms *mirrorSender) batchSize(executor *planExecutor, p *planRecord) (int, time.Duration) {
	ms.rate.Store(math.Float64bits(p.Rate))
	if len(executor.inFlight) > 0 || p.Reserved >= p.Last {
		return 0, pollInterval
	}
	return int(max(0, min(p.trial().allowance(), scanSize(p)))), pollInterval
}

// scanSize returns the most messages for one scan of a queue. That is many, because each scan is expensive.
func scanSize(p *planRecord) int64 {
	switch size := max(p.Total/10, int64(batchLimits.Messages)); {
	case len(p.SideEffects) > 0: // each further scan would have them again
		return p.Total
	case p.Rate > 0: // at most about five seconds' worth
		return min(size, 1+int64(5*p.Rate))
	default:
		return size
	}
}

// awaitTurn waits until the plan's rate allows another message. It reports false if the plan stops meanwhile.
func (ms *mirrorSender) awaitTurn(ctx context.Context, halted *atomic.Bool) bool {
	for !halted.Load() && ctx.Err() == nil {
		rate := math.Float64frombits(ms.rate.Load())
		if rate == 0 {
			return true
		}
		if left := ms.limiter.Delay(rate); left > 0 {
			wait.Sleep(ctx, min(left, pollInterval))
			continue
		}
		ms.limiter.Take(1, rate, pollInterval)
		return true
	}
	return false
}

func (ms *mirrorSender) send(ctx context.Context, bp *batchPublisher, batch *reservedBatch) {
	defer close(batch.done)
	seqs, indexBySeq := make([]int64, len(batch.items)), map[int64]int{}
	for i, it := range batch.items {
		seqs[i] = it.seq
		indexBySeq[it.seq] = i
	}
	scans := map[int64]*planScan{} // by queue id
	err := bp.db.read(ctx, "reading messages", func(t *tx) error {
		bp.loadRules(t)
		ms.originals = bp.loadOriginals(t, seqs)
		var seq, queueID int64
		var digest []byte
		t.Each(`SELECT seq, place, digest FROM {messages} WHERE seq = ANY($1) ORDER BY seq`, sqlArgs{seqs}, sqlArgs{&seq, &queueID, &digest}, func() {
			if scans[queueID] == nil {
				scans[queueID] = &planScan{sender: ms, plan: bp, batch: batch, wanted: map[string][]int{}, picked: map[string][]int{}}
			}
			wanted := scans[queueID].wanted
			wanted[string(digest)] = append(wanted[string(digest)], indexBySeq[seq])
		})
		return nil
	})
	for i := range batch.outcomes {
		batch.outcomes[i] = cmp.Or(err, errUnsent) // until a scan knows better
	}
	for _, q := range ms.mirror.allQueues() {
		if s := scans[q.queueID]; s != nil && err == nil && !bp.halted.Load() {
			s.queue = q
			s.checker = bp.checker(q.brokerName)
			err = s.run(ctx, q)
		}
		if bp.Kind == Replay && bp.Places[q.queueID] {
			q.update(func(s *mirrorState) { s.watchUntil = time.Now().Add(3 * outcomeTimeout) }) // the longest step of a trial
		}
	}
	for brokerName, checker := range bp.checkers {
		for queue := range bp.CopiesIn {
			checker.Selected(queue, false)
		}
		ms.removeCopies(ctx, brokerName, checker)
	}
}

// removeCopies removes from the broker the other dead letters of the messages that were sent, as after a fanout to
// several dead-letter queues. Otherwise the next mirror, which knows nothing of this plan, would send them again.
func (ms *mirrorSender) removeCopies(ctx context.Context, brokerName string, checker *moves.Checker) {
	if !checker.MayRemoveCopies() {
		return
	}
	all := ms.mirror.allQueues()
	for _, q := range all { // the checker may scan any of them
		q.scanMu.Lock()
		defer q.scanMu.Unlock()
	}
	removed, err := checker.RemoveCopies(ctx)
	if err != nil {
		ms.mirror.server.tasks.Logger.Warn("a replay has left copies behind", "error", err)
	}
	for _, q := range all {
		if q.brokerName == brokerName && removed[q.queue] > 0 {
			q.update(func(s *mirrorState) { s.watchUntil = time.Now().Add(3 * outcomeTimeout) })
		}
	}
}

// planScan is one scan of a queue that looks for the originals of a plan's batch, and has the driver replay or drop
// each. The driver removes a replayed message once its copy is confirmed. Equal messages have the same digest, so a
// digest may have several items.
type planScan struct {
	sender  *mirrorSender
	queue   *mirroredQueue
	plan    *batchPublisher
	checker *moves.Checker
	batch   *reservedBatch
	wanted  map[string][]int // the items that it has not found yet, as indexes into the batch, by digest
	stopped bool             // pick has ended the scan before the end of the queue

	mu          sync.Mutex
	picked      map[string][]int // the items that were handed to the driver, and not reported as failed
	pickedCount int
}

// run scans the queue, and sets the outcomes of its items in the batch.
func (s *planScan) run(ctx context.Context, q *mirroredQueue) error {
	q.scanMu.Lock()
	defer q.scanMu.Unlock()
	driver := q.driver
	if s.replacesMessages() {
		driver = sift.EditingSifter{Sifter: driver}
	}
	result, err := driver.Sift(ctx, q.queue, broker.SiftOptions{Failed: s.recordFailure, Paced: s.plan.Rate > 0}, s.pick)
	s.mu.Lock()
	defer s.mu.Unlock()
	removed := result.Copied + result.Dropped
	q.update(func(s *mirrorState) {
		s.Messages = max(0, s.Messages-removed)
		s.Read = max(0, s.Read-removed)
		if removed > 0 {
			s.removedAt = time.Now()
		}
	})
	if removed == s.pickedCount {
		s.setOutcomes(s.picked, nil)
	} else { // the driver does not say which have left, so all are in doubt
		s.checker.ForgetSent()
		s.setOutcomes(s.picked, errorf(broker.ErrUnknown, "%d of %d have left %s; refresh to see which are left: %v", removed, s.pickedCount, q.queue, err))
	}
	switch {
	case err != nil: // it is not wrapped, because a class such as ErrUnknown is not true of the messages that were not reached
		s.setOutcomes(s.wanted, errorf(ErrConflict, "%s: %v", q.queue, err))
	case !s.stopped:
		s.setOutcomes(s.wanted, refusal("it is no longer in its queue, or another client has it"))
	}
	return err
}

func (s *planScan) setOutcomes(items map[string][]int, outcome error) {
	for _, indexes := range items {
		for _, i := range indexes {
			s.batch.outcomes[i] = outcome
		}
	}
}

// pick tells the driver what to do with one message of the scan. The zero action leaves it in the queue.
func (s *planScan) pick(ctx context.Context, m *broker.Stored) (broker.Action, error) {
	digest := identify(m).digest
	indexes := s.wanted[digest]
	s.stopped = len(s.wanted) == 0 || s.plan.halted.Load() || len(indexes) > 0 && !s.sender.awaitTurn(ctx, &s.plan.halted)
	if s.stopped {
		return broker.Action{Verb: broker.VerbStop}, nil
	}
	if len(indexes) == 0 {
		return broker.Action{}, nil
	}
	s.wanted[digest] = indexes[1:]
	if len(indexes) == 1 {
		delete(s.wanted, digest)
	}
	it := s.batch.items[indexes[0]]
	a, out, err := s.plan.checkedAction(ctx, s.queue.brokerName, storedMessage{Stored: s.editable(m), seq: it.seq, original: s.sender.originals[it.seq]}, m)
	if err == nil && s.plan.Kind == Replay && sanitize(a.Target.Queue, maxLine) != s.plan.Targets[it.target].Queue {
		s.checker.Failed(m)
		err = refusal("it would now go to another queue than in the preview")
	}
	if _, refused := errors.AsType[refusal](err); refused {
		s.batch.outcomes[indexes[0]] = err
		return broker.Action{}, nil
	}
	if err != nil {
		s.batch.outcomes[indexes[0]] = errorf(ErrConflict, "%v", err)
		return broker.Action{}, err
	}
	s.prepareCopy(ctx, it, m, out, a)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.picked[digest] = append(s.picked[digest], indexes[0])
	s.pickedCount = s.pickedCount + 1
	return a, nil
}

func (s *planScan) replacesMessages() bool { return s.plan.edits() || s.plan.FromOriginals > 0 }

// editable returns m, or a copy of it if the plan has an [Edit]. An edit works in place, but the scan still needs the
// original.
func (s *planScan) editable(m *broker.Stored) *broker.Stored {
	if s.plan.Edit == nil {
		return m
	}
	copied := *m
	copied.Message = content.Edited(m.Message, m.Message.Body, map[string]any{})
	maps.Copy(copied.Message.Headers, m.Message.Headers)
	return &copied
}

// prepareCopy gives the scan the edited message, out, in place of m. It also asks for the outcome wherever the trial
// expects one: if Holdfast has parked m, or another message of the same target. Such a consumer also reports on the
// copy of a dead letter.
func (s *planScan) prepareCopy(ctx context.Context, it planItem, m, out *broker.Stored, a broker.Action) {
	if s.replacesMessages() {
		m.Message = out.Message
	}
	if s.plan.Kind == Replay && (s.plan.Targets[it.target].Ours || m.Capture != nil && m.Capture.Reason != "") {
		s.sender.askForOutcome(ctx, s.plan, s.queue.brokerName, a)
	}
}

// recordFailure is called by the driver for a picked message that it could not move.
func (s *planScan) recordFailure(m *broker.Stored, err error) {
	s.checker.Failed(m)
	digest := identify(m).digest
	s.mu.Lock()
	defer s.mu.Unlock()
	if indexes := s.picked[digest]; len(indexes) > 0 {
		last := len(indexes) - 1
		s.batch.outcomes[indexes[last]] = err
		s.picked[digest] = indexes[:last]
		s.pickedCount = s.pickedCount - 1
	}
}
