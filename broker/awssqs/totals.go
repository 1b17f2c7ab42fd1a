package awssqs

import (
	"context"
	"slices"

	"github.com/aws/aws-sdk-go-v2/service/sqs/types"

	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

// Totals counts the visible messages and those in flight, in one request. A delayed message does not wait for a consumer
// yet, and SQS does not say how many were finished. It is for holdfast serve and the doctor.
func (b *Broker) Totals(ctx context.Context, queue string) (optional.Totals, error) {
	if err := b.checkOpen(); err != nil {
		return optional.Totals{}, err
	}
	if serviceOf(queue) != "" {
		return optional.Totals{}, unsupported("to count %.300q, which is no queue", queue)
	}
	a, _, err := b.queueAttributes(ctx, queue)
	if err != nil {
		return optional.Totals{}, err
	}
	visible := parseInt(a[string(types.QueueAttributeNameApproximateNumberOfMessages)])
	return optional.Totals{Ready: optional.Counted(visible), Unsettled: int64(inFlightCount(a)), KeepsOrder: isFIFO(queue)}, nil
}

// QueueNames lists the account's queues, without the driver's parked and hold queues. holdfast serve and the doctor
// call it.
func (b *Broker) QueueNames(ctx context.Context) ([]string, error) {
	names, err := b.listQueues(ctx)
	return slices.DeleteFunc(names, b.names.isParkedOrHold), err
}
