package failures

import (
	"context"
	"log/slog"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/store"
)

// ServerConfig says what a server does.
type ServerConfig struct {
	Brokers []Broker

	// Policy replaces the store's policy when the server starts. With nil, the stored one stays.
	Policy *Policy

	// Lease is how long a server may be silent before another one continues its plans. It is
	// at least a second. 0 means 15 seconds.
	Lease time.Duration

	// ReceiptQueue replaces the random name of the store's receipt queue ([Store.ReceiptQueue]), so that the queue can be created
	// beforehand. All servers of a store need the same name, and no other store may have it.
	ReceiptQueue string

	// Logger gets a line when something begins to fail and when it works again, and for each dropped secret message.
	// nil means [slog.Default].
	Logger *slog.Logger

	// Notifier gets the notifications, as Logger does. It may be nil. Their links begin with ConsoleURL.
	Notifier   Notifier
	ConsoleURL string

	// Site begins the text of each notification, as in "production". It may be empty.
	Site string
}

// Broker is a broker that a server works with.
type Broker struct {
	// Name is stored with each message, and decides where a replay goes. All servers of a
	// store must use the same name for a broker, and it must never change.
	Name   string
	Driver Driver

	// ID lets a command find out whether its URL leads to this broker. It is stored, and may be empty.
	ID string

	// Queues are the parked and dead-letter queues whose messages the server takes.
	Queues []string

	// Drain is called instead of the driver's Drain, so that it can refuse a queue or a batch. It may be nil.
	Drain func(ctx context.Context, queue string, most broker.Batch, keep func(context.Context, []*broker.Stored) error) error

	// NoReceipts keeps the server from creating a receipt queue. A store that takes no messages needs none.
	NoReceipts bool

	// Inboxes show which replayed messages were processed, where receipts are missing.
	Inboxes []Inbox

	// Rules looks up those rules of a queue that the driver cannot see. Without it, a plan on RabbitMQ warns that
	// the limits are unknown.
	Rules func(ctx context.Context, queue string) QueueRules

	// Releases returns the release of each consumer of a queue, or "" for one that names none. It may be nil.
	Releases func(ctx context.Context, queue string) ([]string, error)

	// MissingHint returns a text to append to the error about one of Queues that does not exist. It may be nil.
	MissingHint func(queue string) string
}

// Driver is the interface that a server needs from a broker. If it is also a [broker.Collector], plans get receipts, in
// which consumers report the outcome of a replayed message.
type Driver interface {
	broker.Drainer
	Depth(ctx context.Context, queue string) (broker.Depth, error)
}

// Inbox is where the consumer of a queue records the message ids that it has handled.
type Inbox struct {
	Queue    string
	Consumer string
	Records  interface {
		Handled(ctx context.Context, consumer, id string) (store.Handled, error)
	}
}
