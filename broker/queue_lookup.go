package broker

import "context"

// QueueNamer is a driver that accepts several spellings of one queue, such as its name, its URL and its ARN.
type QueueNamer interface {
	// QueueName returns the spelling that the origins of stored messages use. If it cannot tell, it returns queue.
	QueueName(ctx context.Context, queue string) string
}

// QueueName asks driver, if that is a [QueueNamer].
func QueueName(ctx context.Context, driver any, queue string) string {
	if n, can := driver.(QueueNamer); can && queue != "" {
		return n.QueueName(ctx, queue)
	}
	return queue
}

// queueDescriber is a driver whose [Sifter.Depth] (the number of waiting messages) is slow, because it counts messages
// by receiving them.
type queueDescriber interface {
	// DescribeQueue is Depth without the count. Its result is Approximate.
	DescribeQueue(ctx context.Context, queue string) (Depth, error)
}

// DescribeQueue is s.Depth for a caller that needs no count, such as one that asks whether the queue exists.
func DescribeQueue(ctx context.Context, s Sifter, queue string) (Depth, error) {
	if d, can := s.(queueDescriber); can {
		return d.DescribeQueue(ctx, queue)
	}
	return s.Depth(ctx, queue)
}

// FailureQueueFinder is a driver that can list the queues in which failed messages wait.
type FailureQueueFinder interface {
	// FailureQueues returns those of source, or all if source is empty. It receives no message. If only a part of the
	// search fails, it returns queues and an error.
	FailureQueues(ctx context.Context, source string) ([]FailureQueue, error)
}

// FailureQueue is a queue in which failed messages wait.
type FailureQueue struct {
	Queue   string
	Parked  bool     // Holdfast keeps messages there for a person
	Sources []string // the queues whose failures go there, as far as they are known

	// ByName is true if only its name suggests that it has failed messages.
	ByName bool

	// Held is true for a queue in which messages wait for long, as for a dependency that is down, and Retries for a
	// queue of waiting retries. Their messages go back by themselves. Parked is false for both.
	Held    bool
	Retries bool
}
