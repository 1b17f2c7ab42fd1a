package moves

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// CheckPark returns the risks of parking messages by hand, which unblocks a consumer that keeps failing on them. The
// chosen messages of found would go from queue to parked. If the consumers must stop for that, the risks of the stop
// are included.
//
// The messages are checked together, and one refusal applies to all of them. On Kafka, the commit that skips a parked
// record would also skip a refused one before it. [Config].Rules must be set.
func (c *Checker) CheckPark(ctx context.Context, queue, parked string, found *queues.Suspects) (risks []queues.Risk, err error) {
	if found.Check != nil { // the driver can predict some errors of the move
		if err := found.Check(ctx); err != nil {
			return nil, err
		}
	}
	target, err := queues.Gather(ctx, c.Driver, c.Rules, parked)
	if errors.Is(err, broker.ErrMissing) { // parking creates the queue, and a matching policy then applies to it at once
		target = queues.Target{Name: parked, Rules: c.Rules(ctx, parked)}
	} else if err != nil {
		return nil, err
	}
	chosen := found.Chosen()
	// Check at least one message: while the consumers run, the search may not have been able to choose any.
	move := queues.Move{Kind: queues.Park, Count: int64(max(len(chosen), 1)), Accepted: c.Move.Accepted}
	for _, m := range chosen {
		move.Size = max(move.Size, int64(len(m.Message.Body)))
		move.Message.Secret = move.Message.Secret || c.Secrets.Covers(queue) || IsSecret(c.Secrets, m.Stored)
	}
	risks = queues.Check(move, queues.FailureQueue{Name: queue, Evidence: queues.EvidenceStated}, target)
	if found.Stopped != nil { // it is set only if the consumers must stop
		risks = append(risks, c.risksOfStop(ctx, queue)...)
	}
	return risks, nil
}

// risksOfStop warns of the rules by which a queue loses messages while its consumers are stopped. It refuses nothing,
// because a blocked queue loses the same messages without a stop.
func (c *Checker) risksOfStop(ctx context.Context, queue string) (risks []queues.Risk) {
	rules := queues.GatherForPause(ctx, c.Driver, c.Rules, queue)
	var noneAccepted []queues.Code
	losses := slices.DeleteFunc(queues.CheckPause(*rules, noneAccepted), func(r queues.Risk) bool { return r.Level < queues.Refuse })
	if rules.Expires != nil {
		losses = append(losses, queues.Risk{Detail: fmt.Sprintf("the broker deletes the queue after %s without a consumer", textfmt.Age(*rules.Expires))})
	}
	for _, r := range losses {
		risks = append(risks, queues.Risk{Code: queues.OtherRule, Level: queues.Note, Queue: queue, Detail: "keep the stop short: " + r.Detail})
	}
	return risks
}
