package app

import (
	"context"
	"errors"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// A work queue whose messages are held looks empty, so a [queueWatch] counts the hold queue too.

// askAboutHoldQueue counts the held messages of q. Where a count costs money, the hold queue is skipped for some polls,
// and q gets the last count. allNames are the queues that RabbitMQ lists.
func (w *queueWatch) askAboutHoldQueue(ctx context.Context, q *incident.Queue, view *brokerView, allNames []string) {
	hold := w.Driver.HoldPlace(q.Queue)
	w.mu.Lock()
	held := w.answers[q.Queue].held
	w.mu.Unlock()
	if held == nil || !w.isSkipped(hold) {
		request := contents.HoldCount{QueueNames: allNames}
		if listed := view.listed[hold]; listed != nil {
			request.Listed = queues.FailureQueue{Messages: int(listed.Messages), Unacked: int(listed.Unacked), Counted: true}
			request.ListedAt = view.Facts.RabbitMQ.AskedAt
		}
		held = new(w.counter.Held(ctx, q.Queue, request))
		w.scheduleNextQuestion(hold, incident.TroubleOf(held.Err), w.holdInterval)
		w.keepHeld(q.Queue, held)
	}
	q.Held = held.Messages
	q.HeldIsGuess = held.IsGuess
	q.HeldFailed = &held.Failed
	if errors.Is(held.Err, broker.ErrMissing) && view.lacks(hold) { // AMQP and the management API agree that there is none
		q.Held = 0
	}
}

func (w *queueWatch) keepHeld(queue string, held *contents.Held) {
	w.mu.Lock()
	defer w.mu.Unlock()
	last := w.answers[queue]
	last.held = held
	w.answers[queue] = last
}

// lastFailedInHold returns how many of a queue's held messages had used up their attempts at the last count. A poll
// reports that number unless it counts the hold queue again.
func (w *queueWatch) lastFailedInHold(queue string, why watchReason) *queues.FailedCount {
	switch held := w.answers[queue].held; {
	case why < usesHoldfast: // it has no hold queue, as far as serve knows
		return &queues.FailedCount{}
	case held == nil: // it has not been counted yet
		return new(queues.CountFailed(queues.Uncounted))
	default:
		return &held.Failed
	}
}
