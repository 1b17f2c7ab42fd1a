package moves

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/queues"
)

// CheckPark returns the risks of parking the chosen suspects of a queue in parked, and of a stop that this needs. One
// refusal ends the whole move: a commit on Kafka would also pass a record that stays.
func (g *Checker) CheckPark(ctx context.Context, queue, parked string, found *queues.Suspects) (risks []queues.Risk, err error) {
	if found.Check != nil {
		if err := found.Check(ctx); err != nil {
			return nil, err
		}
	}
	to, err := queues.Gather(ctx, g.Driver, g.Rules, parked)
	if errors.Is(err, broker.ErrMissing) { // a policy applies as soon as it exists
		to = queues.Target{Name: parked, Rules: g.Rules(ctx, parked)}
	} else if err != nil {
		return nil, err
	}
	chosen := found.Chosen()
	move := queues.Move{Kind: queues.Park, Count: int64(max(len(chosen), 1)), Accepted: g.Move.Accepted}
	for _, m := range chosen {
		move.Size = max(move.Size, int64(len(m.Message.Body)))
		move.Message.Secret = move.Message.Secret || g.Secrets.Covers(queue) || IsSecret(g.Secrets, m.Stored)
	}
	risks = queues.Check(move, queues.FailureQueue{Name: queue, Evidence: queues.EvidenceStated}, to)
	if found.Stopped != nil {
		risks = append(risks, g.risksOfStop(ctx, queue)...)
	}
	return risks, nil
}

// risksOfStop only warns. A queue that is blocked loses the same messages without a stop.
func (g *Checker) risksOfStop(ctx context.Context, queue string) (risks []queues.Risk) {
	rules := queues.GatherForPause(ctx, g.Driver, g.Rules, queue)
	grave := slices.DeleteFunc(queues.CheckPause(*rules, nil), func(r queues.Risk) bool { return r.Level < queues.Refuse })
	if rules.Expires != nil {
		grave = append(grave, queues.Risk{Detail: fmt.Sprintf("the broker deletes the queue after %s without a consumer", textfmt.Age(*rules.Expires))})
	}
	for _, r := range grave {
		risks = append(risks, queues.Risk{Code: queues.OtherRule, Level: queues.Note, Queue: queue, Detail: "keep the stop short: " + r.Detail})
	}
	return risks
}
