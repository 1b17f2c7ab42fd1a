package triage

import (
	"context"
	"errors"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// Resume returns held messages to their work queue early, as when an outage is over. A consumer holds a message, in a
// hold queue, to try it again some minutes later. Resume moves the messages from the hold queue p to queue. Each keeps
// its failure headers, so its counts of attempts and holds go on.
//
// A message is refused and stays if Holdfast did not hold it, or if it belongs to another queue or another namespace.
// In the last two cases, it returns by itself when its time is over.
//
// A running consumer may already have fetched the first message of the hold queue. That one returns when its time is
// over, or when the consumer stops. On Kafka and JetStream, a message whose hold is ending counts as moved, but is left to
// return by itself.
func Resume(ctx context.Context, s broker.Sifter, p Place, queue string, b Bounds) (Outcome, error) {
	if queue == "" {
		return Outcome{}, errors.New("triage: a resume needs the name of the queue")
	}
	queue = broker.QueueName(ctx, s, queue)
	b.Veto = b.Risks.addCheck(ctx, b.Veto, s, queues.Move{Kind: queues.Resume, Paced: b.Rate > 0}, false /* dryRun */)
	return newQueueScan(p, b, func(m *broker.Stored) (broker.Action, *RefusalError, error) {
		if !heldByHoldfast(m) {
			return keepMessage, queues.OtherQueue.Refusef("Holdfast did not hold it: %q may be somebody else's queue", m.Queue), nil
		}
		if recordedOrigin(m).hasRecord && m.Message.Origin.Queue != queue {
			return keepMessage, queues.OtherQueue.Refusef("it belongs to queue %q", m.Message.Origin.Queue), nil
		}
		if m.OtherNamespace != "" {
			// Its consumer trusts only failure headers that come through the exchanges of its own namespace. So it
			// would see neither the message's counts nor its original key.
			return keepMessage, queues.OtherNamespace.Refusef("it was held in the namespace %q: resume it with that namespace", m.OtherNamespace), nil
		}
		return b.Veto.apply(m, broker.Action{
			Verb:   broker.VerbCopy,
			Target: broker.Target{Queue: queue, Key: m.Message.Origin.Key},
		})
	}).run(ctx, s)
}

// heldByHoldfast guards against a work queue of somebody else that happens to be named like a hold queue. A held
// message has failure headers, which name another queue than the one that it waits in.
func heldByHoldfast(m *broker.Stored) bool {
	hasFailureHeaders := m.Capture != nil || m.CaptureErr != nil
	return hasFailureHeaders && textOf(m.Message.Headers[broker.HeaderQueue]) != m.Queue
}
