package queues

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/flow"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

// Tools are what only some drivers can do for an operator, and what is no part of the public API. A driver puts them
// into [broker.Tools].Operations. A field is nil if the driver cannot.
type Tools struct {
	// For counting.

	// Sample returns the broker's numbers for a source, even if its consumers do not use Holdfast. It is cheap, and
	// receives and writes no message. ReadSettings returns how the source is set up.
	Sample       func(ctx context.Context, queue string) (flow.Sample, error)
	ReadSettings func(ctx context.Context, queue string) (flow.Settings, error)

	// QueuesNamed is for a broker on which a name may stand for more queues than package resolve finds. It returns the
	// names to show in its place, with the name itself first if that is one of them. Without any, the name is all.
	QueuesNamed func(ctx context.Context, name string) ([]string, error)

	// UnreadStreams returns the streams that have messages and no consumer at all, with their numbers of messages.
	UnreadStreams func(ctx context.Context) (map[string]int64, error)

	// ReadParkedAge is for a broker that shows the age of a message only by delivering it. It reads the parked queue of
	// a source, and returns how much of its retention the oldest message has used up. It returns 0 if it finds none, and
	// may do so without reading if none can have reached minAge. When ctx ends, it returns what it has found so far.
	ReadParkedAge func(ctx context.Context, queue string, minAge time.Duration) (time.Duration, error)

	// Unsettled reports whether the consumers of a queue may still have a message, and OwnRetries how long the retries
	// of a service without Holdfast take: 0 while no message waits for one. A command adds both for RabbitMQ, from its
	// management API.
	Unsettled  func(ctx context.Context, queue string) bool
	OwnRetries func(ctx context.Context, queue string) time.Duration

	// For finding failed messages.

	// FindParkedQueues is for a broker on which consumers with other settings park in other queues. It searches for the
	// parked queues of a source, and receives no message. If it cannot search for those of other settings, it still says
	// whether that of the driver's own settings is missing.
	FindParkedQueues func(ctx context.Context, queue string) (optional.ParkedQueues, error)

	// RetryPlace is for retries that are copies in queues which can be browsed. It returns where those of queue wait for
	// that delay. Several delays may share a place. RetryPlaces is also set if that place has one of two names,
	// depending on the consumer.
	RetryPlace  func(queue string, delay time.Duration) string
	RetryPlaces func(queue string, delay time.Duration) (plain, keyed string)

	// InPlaceQueues returns the queues whose scans list the held and the retrying messages that wait in a work queue
	// itself: see [broker.Stored].InPlace.
	InPlaceQueues func(queue string) (hold, retry string)

	// FindSuspects finds the messages which another client's consumer does not get past, so that they can be parked. It
	// removes nothing, and never takes a message from a consumer.
	FindSuspects func(ctx context.Context, s Search) (*Suspects, error)

	// For checking a move or a pause.

	// CheckRemoval is for a driver that can browse some queues, but cannot take messages out of them. It returns the
	// error that a removal from queue would meet, and changes nothing.
	CheckRemoval func(ctx context.Context, queue string) error

	// DescribeTarget adds to t what [broker.Depth] cannot say.
	DescribeTarget func(ctx context.Context, t *Target) error

	// DescribeBacklog adds to t the size limits at which a log deletes old messages, such as Kafka's retention.bytes.
	DescribeBacklog func(ctx context.Context, t *Target) error

	// InspectMessages looks up facts about single messages. It is called once for each move, so the returned function
	// may cache what it looks up. Nobody closes that function, so it must hold no connection of its own.
	InspectMessages func() InspectFunc

	// PlanTakeover is for a broker with push consumers, which Holdfast must replace before it can consume. It plans the
	// takeover of queue, or with undo the way back. It changes nothing.
	PlanTakeover func(ctx context.Context, queue string, undo bool) (*optional.Takeover, error)

	// ClusterName returns the name of the cluster, by which a command notices a management API of another one.
	ClusterName func(ctx context.Context) (string, error)
}

// ToolsOf returns the tools of a driver, which may be nil.
func ToolsOf(driver broker.Driver) Tools {
	tools, _ := broker.ToolsOf(driver).Operations.(Tools)
	return tools
}

// CheckRemoval returns the error that a removal from queue would meet, if the driver can tell. A preview calls it, so
// that it does not promise a replay or a discard that the driver would refuse.
func CheckRemoval(ctx context.Context, driver broker.Driver, queue string) error {
	if check := ToolsOf(driver).CheckRemoval; check != nil {
		return check(ctx, queue)
	}
	return nil
}

// FindParkedQueues uses the driver's own search if it has one, and otherwise [optional.FindOwnParkedQueue].
func FindParkedQueues(ctx context.Context, driver broker.Sifter, queue string) (optional.ParkedQueues, error) {
	if find := ToolsOf(driver).FindParkedQueues; find != nil {
		return find(ctx, broker.QueueName(ctx, driver, queue))
	}
	return optional.FindOwnParkedQueue(ctx, driver, queue)
}
