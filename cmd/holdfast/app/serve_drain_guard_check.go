package app

import (
	"context"
	"errors"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
)

// These are the steps of `holdfast serve --check` that need a [drainGuard], which keeps serve from moving live work into
// its failure store. They call say for each line of the command's output.

// checkSampleSize is how many messages of a queue `serve --check` browses.
const checkSampleSize = 10

// dryRun makes the checks of [drainGuard.drain], and takes no message. It browses the first messages only where that
// has no side effect, such as counting as a delivery.
func (g *drainGuard) dryRun(ctx context.Context, queue string, say func(string, ...any)) error {
	q, err := g.admit(ctx, g.watchConsumers(queue))
	if errors.Is(err, errUnknownConsumer) {
		say("%s has a consumer, which may be a serve: this one will wait until it has gone", queue)
		return nil
	}
	if err != nil || !q.Evidence.NeedsRecord() { // if the queue is known to hold failures, its messages need no check
		return err
	}
	inspected, err := readcost.Inspect(ctx, g.driver, queue)
	hasMessages := err == nil && inspected.Messages > 0
	if hasMessages && inspected.Cost(ctx, readcost.AnyQueue).LeavesNoTrace() {
		_, err := g.broker.Sift(ctx, queue, broker.SiftOptions{Limit: min(checkSampleSize, inspected.Messages)}, func(_ context.Context, m *broker.Stored) (broker.Action, error) {
			return broker.Action{}, g.checkMessage(q, m)
		})
		if !errors.Is(err, broker.ErrUnsupported) {
			return err
		}
	}
	if g.served.isDeadLetters(queue) {
		say("nothing shows that %s is a dead-letter queue: serve will stop at the first message there that has no record of a failure", queue)
	}
	return nil
}

// warnOfUndrainedDeadLetters warns of dead-letter queues that belong to a queue in the configuration, but are not among
// drained, the queues whose messages serve will take. It returns their names.
func (g *drainGuard) warnOfUndrainedDeadLetters(ctx context.Context, drained []string, say func(string, ...any)) (reported []string) {
	for _, source := range g.served.Queues {
		listing := g.catalog().Of(ctx, source.Name)
		g.catalog().Search(ctx, &listing) // adds shared dead-letter queues, such as error.queue, that have its messages
		for _, q := range listing.Kept() {
			isLeftOut := listing.Source != "" && !slices.Contains(drained, q.Name)
			if isLeftOut && hasDeadLetters(ctx, g.catalog(), q) {
				say("warning: serve leaves the dead letters of %s in %s: to take them, list that queue under dead_letters", source.Name, q.Name)
				reported = append(reported, q.Name)
			}
		}
	}
	return reported
}
