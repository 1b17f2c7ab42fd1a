package storebackend

import (
	"context"

	"github.com/holdfast-mq/holdfast/internal/operations/parking"
)

// Parker does the work of a [parking.Parker] through a console: it moves messages that block a queue to the parked
// queue, at a person's request.
type Parker struct {
	holds       *Holds
	acceptRisks []string
}

// Parker returns a parker for the brokers of the same console.
func (h *Holds) Parker(acceptRisks []string) Parker { return Parker{h, acceptRisks} }

// Preview is [parking.Parker.Preview]. The console calls the messages that may block a queue its suspects.
func (p Parker) Preview(ctx context.Context, r parking.Request) (parking.Report, error) {
	return p.post(ctx, "queue/suspects", r, "observe", r.Observe, "message_id", r.MessageIDs, "q", r.Filter)
}

// Park is [parking.Parker.Park].
func (p Parker) Park(ctx context.Context, r parking.Request) (parking.Report, error) {
	return p.post(ctx, "queue/park", r, "count", r.Limit, "why", r.Why)
}

// post sends the parameters that both requests share. more has further names and values, as for [params].
func (p Parker) post(ctx context.Context, path string, r parking.Request, more ...any) (report parking.Report, err error) {
	brokerName, err := p.holds.brokerOf(ctx, r.Queue)
	if err != nil {
		return report, err
	}
	more = append(more, "broker", brokerName, "queue", r.Queue, "suspect", r.IDs, "wait", r.Wait, "side_effects", r.SideEffects, "accept_risk", p.acceptRisks)
	err = p.holds.api.Post(ctx, path, params(more...), &report)
	return report, err
}
