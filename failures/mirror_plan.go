package failures

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
)

// The store of a [Mirror] has only copies, and the messages themselves are still in their queues. So its plans do not
// publish from the store. For each batch they scan the queues, recognise the originals by their digests, and have the
// driver replay or drop them. [mirrorSender.send] starts a [planScan] for each queue, and [mirrorOutcomes] hears what
// became of the copies.

// adaptToMirror adjusts a new plan in a mirror. If it is unknown whether a message was sent, the plan does not send it
// again, because a second scan could take an equal message that is not part of the plan. And if scans have side
// effects, the plan gets no [Trial]: a trial sends in several steps, and each would be another scan.
func (pb *planBuilder) adaptToMirror(t *tx) {
	pb.LeaveDoubtful = true
	if pb.Total > 0 && pb.Held.WithoutTrial == pb.Total { // all are held messages whose outcomes it cannot learn
		pb.NoTrial = true
	}
	for _, place := range loadDrainedQueues(t) {
		if !pb.Places[place.id] {
			continue
		}
		if sideEffect := t.SettingText(sideEffectKey(place.id)); sideEffect != "" {
			pb.NoTrial = true
			pb.SideEffects = append(pb.SideEffects, fmt.Sprintf("each start of this plan browses %s once more: %s", place.Queue, sideEffect))
		}
	}
}

// mirrorSender is the [batchSender] of one plan in a mirror.
type mirrorSender struct {
	mirror  *Mirror
	rate    atomic.Uint64 // the plan's latest Rate, as the bits of a float64; it may change during a scan
	limiter wait.Limiter

	originals map[int64]*storedMessage // for each edited copy in the batch, by number, the message before the edit
}

func (*mirrorSender) fromStore() bool { return false }

func (ms *mirrorSender) askForOutcome(ctx context.Context, bp *batchPublisher, brokerName string, a broker.Action) {
	ms.mirror.outcomes.watch(ctx, bp.brokers[brokerName], a, ms.mirror.server.tasks.Logger)
}

func (ms *mirrorSender) hearsOutcomes(b *Broker) bool { return ms.mirror.outcomes.canWatch(b) }

// fittingInMemory returns all items. Their bodies come from the scan, so the batch need not hold them in memory.
func (*mirrorSender) fittingInMemory(items []planItem) []planItem { return items }

// finish has nothing to do, because send calls removeCopies after each batch.
func (*mirrorSender) finish(context.Context, *batchPublisher) error { return nil }

// batchSize returns how many messages the next batch may have, and when to ask again. It allows one batch at a time. It
// does not wait for the plan's rate, because the scan paces each message: see awaitTurn.
func (ms *mirrorSender) batchSize(executor *planExecutor, p *planRecord) (int, time.Duration) {
	ms.rate.Store(math.Float64bits(p.Rate))
	allReserved := p.Reserved >= p.Last // each item of the plan has been in a batch
	if len(executor.inFlight) > 0 || allReserved {
		return 0, pollInterval
	}
	allowed := min(p.trial().allowance(), scanSize(p))
	return int(max(0, allowed)), pollInterval
}

// scanSize returns the most messages for one scan of a queue. Each scan is expensive, so that is usually a tenth of the
// plan, and at least a full batch.
func scanSize(p *planRecord) int64 {
	size := max(p.Total/10, int64(batchLimits.Messages))
	switch {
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
	seqs := make([]int64, len(batch.items))
	indexBySeq := map[int64]int{}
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
			q.extendWatch() // a copy that fails again arrives in this queue
		}
	}
	for brokerName, checker := range bp.checkers {
		for queue := range bp.CopiesIn { // the queues that may have duplicates of the plan's messages
			const consent = false // to side effects of browsing that queue
			checker.Selected(queue, consent)
		}
		ms.removeCopies(ctx, brokerName, checker)
	}
}

// removeCopies removes duplicates of the sent messages from the broker. A fanout to several dead-letter queues leaves
// such duplicates. A later mirror knows nothing of this plan, and would send them again.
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
			q.extendWatch() // has the queue read again, so that the removed messages leave the store too
		}
	}
}
