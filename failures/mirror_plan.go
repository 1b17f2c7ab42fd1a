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

// adaptToMirror limits a plan to one scan where scans have side effects. It never repeats a message in doubt, because
// the second scan could take an equal one that is not part of the plan.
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

// mirrorSender carries out the batches of one plan on the originals.
type mirrorSender struct {
	mirror  *Mirror
	rate    atomic.Uint64 // the bits of a float64
	limiter wait.Limiter

	originals map[int64]*storedMessage // for the current batch
}

func (*mirrorSender) fromStore() bool { return false }

func (e *mirrorSender) askForOutcome(ctx context.Context, bp *batchPublisher, brokerName string, a broker.Action) {
	e.mirror.outcomes.watch(ctx, bp.brokers[brokerName], a, e.mirror.server.tasks.Logger)
}

func (e *mirrorSender) hearsOutcomes(b *Broker) bool { return e.mirror.outcomes.canWatch(b) }

// fitting takes all, because it loads no bodies.
func (*mirrorSender) fitting(items []planItem) []planItem { return items }

// finish has nothing to do: the copies were removed after each batch.
func (*mirrorSender) finish(context.Context, *batchPublisher) error { return nil }

// batchSize allows one batch at a time. The rate is kept within it.
func (e *mirrorSender) batchSize(executor *planExecutor, p *planRecord) (int, time.Duration) {
	e.rate.Store(math.Float64bits(p.Rate))
	if len(executor.inFlight) > 0 || p.Reserved >= p.Last {
		return 0, pollInterval
	}
	return int(max(0, min(p.trial().allowance(), scanSize(p)))), pollInterval
}

// scanSize is large, because each batch costs a scan.
func scanSize(p *planRecord) int64 {
	switch size := max(p.Total/10, int64(batchLimits.Messages)); {
	case len(p.SideEffects) > 0:
		return p.Total
	case p.Rate > 0:
		return min(size, 1+int64(5*p.Rate))
	default:
		return size
	}
}

// awaitTurn reports whether the plan may go on.
func (e *mirrorSender) awaitTurn(ctx context.Context, halted *atomic.Bool) bool {
	for !halted.Load() && ctx.Err() == nil {
		rate := math.Float64frombits(e.rate.Load())
		if rate == 0 {
			return true
		}
		if left := e.limiter.Delay(rate); left > 0 {
			wait.Sleep(ctx, min(left, pollInterval))
			continue
		}
		e.limiter.Take(1, rate, pollInterval)
		return true
	}
	return false
}

func (e *mirrorSender) send(ctx context.Context, bp *batchPublisher, batch *reservedBatch) {
	defer close(batch.done)
	seqs, indexes := make([]int64, len(batch.items)), map[int64]int{}
	for i, it := range batch.items {
		seqs[i] = it.seq
		indexes[it.seq] = i
	}
	scans := map[int64]*planScan{}
	err := bp.db.read(ctx, "reading messages", func(t *tx) error {
		bp.loadRules(t)
		e.originals = bp.loadOriginals(t, seqs)
		var seq, queueID int64
		var digest []byte
		t.Each(`SELECT seq, place, digest FROM {messages} WHERE seq = ANY($1) ORDER BY seq`, sqlArgs{seqs}, sqlArgs{&seq, &queueID, &digest}, func() {
			if scans[queueID] == nil {
				scans[queueID] = &planScan{sender: e, plan: bp, batch: batch, wanted: map[string][]int{}, picked: map[string][]int{}}
			}
			wanted := scans[queueID].wanted
			wanted[string(digest)] = append(wanted[string(digest)], indexes[seq])
		})
		return nil
	})
	for i := range batch.outcomes {
		batch.outcomes[i] = cmp.Or(err, errUnsent)
	}
	for _, q := range e.mirror.allQueues() {
		if s := scans[q.queueID]; s != nil && err == nil && !bp.halted.Load() {
			s.queue = q
			s.checker = bp.checker(q.brokerName)
			err = s.run(ctx, q)
		}
		if bp.Kind == Replay && bp.Places[q.queueID] {
			q.update(func(s *mirrorState) { s.watchUntil = time.Now().Add(3 * outcomeTimeout) }) // the longest step of a trial
		}
	}
	for name, checker := range bp.checkers {
		for queue := range bp.CopiesIn {
			checker.Selected(queue, false)
		}
		e.removeCopies(ctx, name, checker)
	}
}

// removeCopies keeps the next mirror, which knows nothing of this plan, from sending the same originals again.
func (e *mirrorSender) removeCopies(ctx context.Context, brokerName string, checker *moves.Checker) {
	if !checker.MayRemoveCopies() {
		return
	}
	all := e.mirror.allQueues()
	for _, q := range all {
		q.scanMu.Lock()
		defer q.scanMu.Unlock()
	}
	removed, err := checker.RemoveCopies(ctx)
	if err != nil {
		e.mirror.server.tasks.Logger.Warn("a replay has left copies behind", "error", err)
	}
	for _, q := range all {
		if q.brokerName == brokerName && removed[q.queue] > 0 {
			q.update(func(s *mirrorState) { s.watchUntil = time.Now().Add(3 * outcomeTimeout) })
		}
	}
}

// planScan finds the messages of a batch in one queue. The driver removes each after its copy is confirmed.
type planScan struct {
	sender  *mirrorSender
	queue   *mirroredQueue
	plan    *batchPublisher
	checker *moves.Checker
	batch   *reservedBatch
	wanted  map[string][]int // indexes into the batch, by digest
	stopped bool

	mu       sync.Mutex
	picked   map[string][]int // handed to the driver, and not reported as failed
	expected int              // how many these are
}

func (s *planScan) run(ctx context.Context, q *mirroredQueue) error {
	q.scanMu.Lock()
	defer q.scanMu.Unlock()
	driver := q.driver
	if s.replacesMessages() {
		driver = sift.EditingSifter{Sifter: driver}
	}
	sum, err := driver.Sift(ctx, q.queue, broker.SiftOptions{Failed: s.recordFailure, Paced: s.plan.Rate > 0}, s.pick)
	s.mu.Lock()
	defer s.mu.Unlock()
	removed := sum.Copied + sum.Dropped
	q.update(func(s *mirrorState) {
		s.Messages = max(0, s.Messages-removed)
		s.Read = max(0, s.Read-removed)
		if removed > 0 {
			s.removedAt = time.Now()
		}
	})
	if removed == s.expected {
		s.setOutcomes(s.picked, nil)
	} else { // the driver does not say which
		s.checker.ForgetSent()
		s.setOutcomes(s.picked, errorf(broker.ErrUnknown, "%d of %d have left %s; refresh to see which are left: %v", removed, s.expected, q.queue, err))
	}
	switch {
	case err != nil: // its class is about other messages
		s.setOutcomes(s.wanted, errorf(ErrConflict, "%s: %v", q.queue, err))
	case !s.stopped:
		s.setOutcomes(s.wanted, refusal("it is no longer in its queue, or another client has it"))
	}
	return err
}

func (s *planScan) setOutcomes(of map[string][]int, outcome error) {
	for _, indexes := range of {
		for _, i := range indexes {
			s.batch.outcomes[i] = outcome
		}
	}
}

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
	s.expected = s.expected + 1
	return a, nil
}

func (s *planScan) replacesMessages() bool { return s.plan.edits() || s.plan.FromOriginals > 0 }

// editable returns a copy of m if the plan would change it, because the scan still needs the original.
func (s *planScan) editable(m *broker.Stored) *broker.Stored {
	if s.plan.Edit == nil {
		return m
	}
	copied := *m
	copied.Message = content.Edited(m.Message, m.Message.Body, map[string]any{})
	maps.Copy(copied.Message.Headers, m.Message.Headers)
	return &copied
}

// prepareCopy asks for the outcome wherever the trial expects one: a consumer of Holdfast also reports on a dead letter.
func (s *planScan) prepareCopy(ctx context.Context, it planItem, m, out *broker.Stored, a broker.Action) {
	if s.replacesMessages() {
		m.Message = out.Message
	}
	if s.plan.Kind == Replay && (s.plan.Targets[it.target].Ours || m.Capture != nil && m.Capture.Reason != "") {
		s.sender.askForOutcome(ctx, s.plan, s.queue.brokerName, a)
	}
}

func (s *planScan) recordFailure(m *broker.Stored, err error) {
	s.checker.Failed(m)
	digest := identify(m).digest
	s.mu.Lock()
	defer s.mu.Unlock()
	if indexes := s.picked[digest]; len(indexes) > 0 {
		last := len(indexes) - 1
		s.batch.outcomes[indexes[last]] = err
		s.picked[digest] = indexes[:last]
		s.expected = s.expected - 1
	}
}
