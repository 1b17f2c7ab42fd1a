package failures

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
)

// planScan is one scan of a queue. It looks for the originals of a plan's batch, and has the driver replay or drop
// each. The driver removes a replayed message once its copy is confirmed. The scan recognises a message by its digest:
// see [withScanDigest]. Equal messages have the same digest, so several items of the batch may share one.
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
	if s.sendsOtherVersions() {
		driver = sift.EditingSifter{Sifter: driver}
	}
	result, err := driver.Sift(ctx, q.queue, broker.SiftOptions{Failed: s.recordFailure, Paced: s.plan.Rate > 0}, s.pick)
	s.mu.Lock()
	defer s.mu.Unlock()
	removed := result.Copied + result.Dropped
	q.update(func(state *mirrorState) {
		state.Messages = max(0, state.Messages-removed)
		state.Read = max(0, state.Read-removed)
		if removed > 0 {
			state.removedAt = time.Now()
		}
	})
	if removed == s.pickedCount {
		s.setOutcomes(s.picked, nil)
	} else { // the driver does not say which have left, so all are in doubt
		s.checker.ForgetSent()
		s.setOutcomes(s.picked, errorf(broker.ErrUnknown, "%d of %d have left %s; refresh to see which are left: %v", removed, s.pickedCount, q.queue, err))
	}
	// The items that are still wanted were not found, and so were certainly not sent.
	switch {
	case err != nil: // not wrapped, because an ErrUnknown would put these items in doubt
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
	digest := withScanDigest(m).digest
	indexes := s.wanted[digest]
	s.stopped = len(s.wanted) == 0 || s.plan.halted.Load()
	if !s.stopped && len(indexes) > 0 {
		mayGoOn := s.sender.awaitTurn(ctx, &s.plan.halted)
		s.stopped = !mayGoOn
	}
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
	item := s.batch.items[indexes[0]]
	planned := storedMessage{Stored: s.editable(m), seq: item.seq, original: s.sender.originals[item.seq]}
	action, toSend, err := s.plan.checkedAction(ctx, s.queue.brokerName, planned, m)
	if err == nil && s.plan.Kind == Replay && sanitize(action.Target.Queue, maxLine) != s.plan.Targets[item.target].Queue {
		s.checker.Failed(m) // the checker has admitted it, and would count it as sent
		err = refusal("it would now go to another queue than in the preview")
	}
	if isRefusal(err) {
		s.batch.outcomes[indexes[0]] = err
		return broker.Action{}, nil
	}
	if err != nil {
		s.batch.outcomes[indexes[0]] = errorf(ErrConflict, "%v", err)
		return broker.Action{}, err
	}
	s.prepareCopy(ctx, item, m, toSend, action)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.picked[digest] = append(s.picked[digest], indexes[0])
	s.pickedCount++
	return action, nil
}

// sendsOtherVersions reports whether the plan may send something other than the message in the queue: an edited
// version, or the original of an edited copy.
func (s *planScan) sendsOtherVersions() bool { return s.plan.edits() || s.plan.FromOriginals > 0 }

// editable returns m, or a copy of it if the plan has an [Edit]. An edit works in place, but the scan still needs the
// original.
func (s *planScan) editable(m *broker.Stored) *broker.Stored {
	if s.plan.Edit == nil {
		return m
	}
	copied := *m
	// The same body, and a copy of the headers.
	copied.Message = content.Edited(m.Message, m.Message.Body, map[string]any{})
	maps.Copy(copied.Message.Headers, m.Message.Headers)
	return &copied
}

// prepareCopy puts the edited message, toSend, in place of m, so that the driver sends that. It also asks for a report
// on the copy if the target's consumer uses Holdfast. That is known if Holdfast has parked m, or another message of the
// same target.
func (s *planScan) prepareCopy(ctx context.Context, item planItem, m, toSend *broker.Stored, action broker.Action) {
	if s.sendsOtherVersions() {
		m.Message = toSend.Message
	}
	if s.plan.Kind != Replay {
		return
	}
	wasParked := m.Capture != nil && m.Capture.Reason != ""
	targetUsesHoldfast := s.plan.Targets[item.target].Ours || wasParked
	if targetUsesHoldfast {
		s.sender.askForOutcome(ctx, s.plan, s.queue.brokerName, action)
	}
}

// recordFailure is called by the driver for a picked message that it could not move.
func (s *planScan) recordFailure(m *broker.Stored, err error) {
	s.checker.Failed(m)
	digest := withScanDigest(m).digest
	s.mu.Lock()
	defer s.mu.Unlock()
	if indexes := s.picked[digest]; len(indexes) > 0 {
		last := len(indexes) - 1
		s.batch.outcomes[indexes[last]] = err
		s.picked[digest] = indexes[:last]
		s.pickedCount--
	}
}
