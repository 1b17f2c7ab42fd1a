package queues

import (
	"context"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
)

// Describe says what a queue is, by its routes and last by its name. It reads no message. The result has no Role
// unless something suggests failures.
func (c *Catalog) Describe(ctx context.Context, queue string) FailureQueue {
	q := FailureQueue{Broker: c.Broker, Name: queue}
	if queuename.ForFailures(queue) {
		q = c.namedForFailures(ctx, queue)
	}
	if q.Conventional && c.CostlyList {
		return q
	}
	if listed, found := c.Listed(ctx, queue); found {
		q = listed
	}
	chained := q.Evidence == EvidenceRoute && c.CostlyList && !queuename.ForFailures(queue) // a redrive may lead to a second service
	if (q.Doubtful() || chained) && q.Live == "" {
		q.Live = c.failurePath(ctx, queue)
	}
	if q.Live != "" {
		q.Role = ""
	}
	return q
}

// failurePath says where the failed messages of queue go, if anywhere. That shows a service even while it is down.
func (c *Catalog) failurePath(ctx context.Context, queue string) string {
	if s, _ := c.survey(ctx, queue); s.NativeLimit > 0 && s.Dead != "" { // without a survey the messages decide
		return "its own dead letters go to " + s.Dead
	}
	parked, shared := c.Driver.ParkedPlace(queue)
	depth, err := broker.DescribeQueue(ctx, c.Driver, parked)
	// JetStream and RocketMQ count an empty parked queue for any queue, and their names have a slash.
	declared := !strings.Contains(queue, "/") && strings.HasPrefix(parked, queue)
	if err == nil && !shared && (depth.Messages > 0 || declared) {
		return "its consumer parks messages in " + parked
	}
	return ""
}

func (c *Catalog) survey(ctx context.Context, source string) (broker.SourceSurvey, error) {
	s, can := c.Driver.(broker.Surveyor)
	if !can {
		return broker.SourceSurvey{}, nil
	}
	return SurveySettings(ctx, s, source)
}
