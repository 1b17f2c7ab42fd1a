package awssqs

import (
	"context"
	"slices"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/sqs/types"

	"github.com/holdfast-mq/holdfast/internal/driver/flow"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

// Sample counts the visible messages, those in flight and the delayed ones, in one request. SQS counts neither consumers nor
// deleted messages.
func (b *Broker) Sample(ctx context.Context, queue string) (flow.Sample, error) {
	if err := b.checkOpen(); err != nil {
		return flow.Sample{}, err
	}
	if serviceOf(queue) != "" {
		return flow.Sample{}, unsupported("to count %.300q, which is no queue", queue)
	}
	a, _, err := b.queueAttributes(ctx, queue)
	if err != nil {
		return flow.Sample{}, err
	}
	return sampleOf(queue, a), nil
}

func sampleOf(queue string, a map[string]string) flow.Sample {
	return flow.Sample{
		Ready: optional.Counted(parseInt(a[attrVisible])), Unsettled: int64(inFlightCount(a)), Scheduled: parseInt(a[attrDelayed]), KeepsOrder: isFIFO(queue),
		Setup: flow.Setup{
			Timeout: time.Duration(parseInt(a[string(types.QueueAttributeNameVisibilityTimeout)])) * time.Second, TimeoutName: "VisibilityTimeout",
			MaxDeliveries: int64(redriveLimit(a[attrRedrive])), Retention: retentionOf(a),
		},
	}
}

// QueueNames lists the account's queues, without the driver's parked and hold queues. holdfast serve and the doctor
// call it.
func (b *Broker) QueueNames(ctx context.Context) ([]string, error) {
	names, err := b.listQueues(ctx)
	return slices.DeleteFunc(names, b.names.isParkedOrHold), err
}
