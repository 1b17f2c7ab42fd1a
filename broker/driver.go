package broker

// Brokers differ, and a caller must not guess how. So a driver says what it is ([Traits]), and what it can do beyond
// its roles ([Tools]). Both come from methods of the roles, so a type that embeds a role passes them on, whereas it
// would hide a further method from a type assertion.

import "context"

// Driver is the part of every role but [Publisher]. Neither method connects, and their results never change.
type Driver interface {
	Traits() Traits
	Tools() Tools
}

// Traits are the facts about a kind of broker. Those about one source are its [Capabilities].
type Traits struct {
	// Kind names the broker for people, and VirtualHost is set if it has those. An outbox stores both, to notice relays
	// that publish to different brokers, so a name must never change.
	Kind        string
	VirtualHost string

	// Billed says that each request is paid for, and that a list of the queues takes requests for each of them. Callers
	// then ask seldom, and read few messages unless a person asks for more.
	Billed bool

	// Keyless says that the broker does not route by a key, so [Origin].Key is often empty, or only orders messages.
	// SensitiveKeys must then name a queue.
	Keyless bool

	// BinaryKeys says that the key of a message may be any bytes.
	BinaryKeys bool

	// ConsumerGroups says that a queue is one reader of a topic or a stream, and is named TOPIC/GROUP.
	ConsumerGroups bool

	// ImplicitGroups says that a group need not be created. So a misspelt one is not missing, and has a depth.
	ImplicitGroups bool

	// ReplayTopics says that a replay for a group may go through a topic of its own, which that group also reads.
	ReplayTopics bool

	// HidesForbidden says that a list leaves out, without an error, the queues for which the login has no permission.
	HidesForbidden bool

	// ManagementAPI says that the driver can neither list queues nor read their rules. RabbitMQ's HTTP API has those.
	ManagementAPI bool

	// DefaultExchange says that the exchange with the empty name routes a message to the queue that its key names.
	DefaultExchange bool

	// SweepsHolds says that a running consumer reads through its hold queue at intervals. A count or a scan misses the
	// messages that it has at that moment.
	SweepsHolds bool

	// UserIDs says that a message may name the login that has published it, which the broker checks.
	UserIDs bool

	// Embedded says that a process which opens the broker may have to run its server.
	Embedded bool
}

// Tools are what only some drivers can do. A field is nil if the driver cannot.
//
// A wrapper that replaces one of them needs a Tools method of its own, which sets that field. For publishing, see [ToolsOf].
type Tools struct {
	// For publishing.

	Outlets      Outlets
	Serial       Serial
	LoginChecker LoginChecker

	// SpareHeaders is for a broker that takes only a few headers. It returns how many more m can get, before the driver
	// has to encode them in a way that other clients would read differently.
	SpareHeaders func(m *Message) int

	// ExplainSilence is for a server that Holdfast runs. It adds what is wrong with that process to the error of a timeout.
	ExplainSilence func(timeout error) error

	// For starting a consumer.

	Provisioner  Provisioner
	GrantChecker GrantChecker

	// CheckStart returns the error and the warnings that a consumer's start would give, and changes nothing.
	// declaration may be nil.
	CheckStart func(ctx context.Context, sub Subscription, declaration *Declaration) (warnings []string, err error)

	// ExpectConsumer notes that this process has a consumer for the queue, before that subscribes. It does not connect.
	ExpectConsumer func(queue string)

	// SetFilter is for consumers that select their messages themselves. It makes later sessions of queue deliver only
	// what the bindings of d match. It does not ask the broker.
	SetFilter func(queue string, d Declaration) error

	// For a broker that accepts several spellings of one queue, such as its name, its URL and its ARN.

	// QueueName returns the spelling that the origins of stored messages use. If it cannot tell, it returns queue.
	QueueName func(ctx context.Context, queue string) string

	// ResolveQueue is QueueName with the error of its lookup, where that asks the broker. A missing queue is no error.
	ResolveQueue func(ctx context.Context, queue string) (string, error)

	// OtherSpellings returns names that may also mean the queue with this resolved name. It may return some with an error.
	OtherSpellings func(ctx context.Context, queue string) ([]string, error)

	// ServiceNames is for a broker that stores a.b and a_b under one name. It returns the names that services are known
	// to use, by STREAM/CONSUMER, or by CONSUMER for any stream. It makes no request, and the caller may change the result.
	ServiceNames func() map[string]string

	// SourceName is for consumers that take a short name. It returns the name under which a consumer of queue parks, or
	// an error if it cannot tell.
	SourceName func(ctx context.Context, queue string) (string, error)

	// For listing queues, without side effects.

	FailureQueueFinder FailureQueueFinder

	// Sources lists the queues that services may consume, as TOPIC/GROUP. SourcesOf lists those of one topic, where that
	// takes fewer requests.
	Sources   func(ctx context.Context) ([]string, error)
	SourcesOf func(ctx context.Context, topic string) ([]string, error)

	// ListsReading is for a broker on which a group that reads a list of topics is one queue, */GROUP. It returns those
	// whose lists include the topic.
	ListsReading func(ctx context.Context, topic string) ([]string, error)

	// QueueNames lists all queues, on a broker that does not know which have consumers.
	QueueNames func(ctx context.Context) ([]string, error)

	// BlindSpots returns, by reason, the sources that may have failed messages which no queue shows. It examines all of
	// them if source is empty.
	BlindSpots func(ctx context.Context, source string) (map[string][]string, error)

	// NewSearch is for a driver that must list the whole broker to answer about one source. The listing tools of its
	// result fetch those lists once, so make a new search to see changes. They may be used from several goroutines.
	NewSearch func() Tools

	// For an operator's commands.

	Surveyor Surveyor
	Watcher  Watcher // set if the broker carries the consumers' reports to a command that waits

	// DescribeQueue is [Sifter.Depth] without the count, where counting is slow because it receives messages. Its
	// result is Approximate.
	DescribeQueue func(ctx context.Context, queue string) (Depth, error)

	// Operations has the tools whose types are internal to Holdfast: it is a Tools of internal/rules/queues, or nil.
	Operations any
}

// TraitsOf is for a [Publisher], which need not be a driver, and for a driver that may be nil. It returns the zero
// value if v has no method Traits.
func TraitsOf(v any) Traits {
	if d, states := v.(interface{ Traits() Traits }); states {
		return d.Traits()
	}
	return Traits{}
}

// ToolsOf is like [TraitsOf], for the method Tools. If v has a method PublishMany or OpenOutlet, it is that tool:
// otherwise a wrapper that overrides publishing, as to encrypt each message, would be bypassed.
func ToolsOf(v any) (tools Tools) {
	d, states := v.(interface{ Tools() Tools })
	if states {
		tools = d.Tools()
	}
	if own, has := v.(Serial); has && (tools.Serial != nil || !states) {
		tools.Serial = own
	}
	if own, has := v.(Outlets); has && (tools.Outlets != nil || !states) {
		tools.Outlets = own
	}
	return tools
}
