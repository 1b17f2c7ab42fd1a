package broker

// A survey is what the commands holdfast doctor and holdfast queue learn from a broker. A source is a queue that a
// service consumes. Holdfast's consumers keep failed messages of it in other queues: its hold queue and its parked
// queue. A delivered message is unsettled until it is acknowledged or given back.

import (
	"context"
	"time"
)

// Surveyor is a queue inspector: a driver that can report what its broker knows about sources,
// without touching a message. If a broker cannot report something, the field stays zero, and
// Unknown names it.
type Surveyor interface {
	// Survey examines the given sources and their parked queues. If a source does not
	// exist, its result has an Err of class [ErrMissing]. Survey returns an error only
	// if nothing could be asked.
	Survey(ctx context.Context, queues []string) (Survey, error)
}

// Survey is a broker's status report.
type Survey struct {
	Product string
	Sources []SourceSurvey

	// Offsets is true if consumers read a log, and a group is known only by its members and the offsets that it commits.
	Offsets bool

	// RedrivePolicies is true if a failing message comes again until it expires, unless its queue has such a policy.
	RedrivePolicies bool

	// AvoidsLimit is true if a Holdfast consumer keeps a message from reaching NativeLimit. It replaces the message with
	// a fresh copy, or lets it wait in memory.
	AvoidsLimit bool

	// DeadLetters has the number of messages in each dead-letter queue that has any. A driver leaves it nil: the doctor
	// adds it afterwards.
	DeadLetters map[string]int

	// Trouble lists problems of the whole broker, for people. Each begins with the
	// thing that it concerns, as in "stream ORDERS: it has no leader". Unknown lists
	// what could not be found out about the broker, and why.
	Trouble []string
	Unknown []string
}

// SourceSurvey is one queue, subscription or consumer, with its parked queue and dead
// letters.
type SourceSurvey struct {
	Queue string
	Err   error // why it could not be inspected

	// Ready is how many messages wait, and Unsettled how many are delivered but not
	// settled. Consumers is how many clients take messages, or -1 if the broker does
	// not say.
	Ready     int
	Unsettled int
	Consumers int

	// Clients lists the consumers, sorted by name and host. It is empty if the broker does not name them.
	Clients []Client

	// AckWait is how long a message may stay unsettled before the broker delivers it again; 0 if
	// the queue has no such setting. AckWaitName is the broker's word for it, such as "visibility timeout".
	AckWait     time.Duration
	AckWaitName string

	// Acknowledged is the broker's word for that, such as "deleted", or empty if it has no other.
	Acknowledged string

	// MessageGroups is true if an unsettled message blocks the later ones of its group, as in a FIFO queue.
	MessageGroups bool

	// Redeliveries is a lower bound on how often the broker has delivered a message of the queue again; 0 if
	// the broker does not say.
	Redeliveries int64

	// UnsettledLimit is the queue's own limit for Unsettled, at which the broker delivers no new
	// message; 0 if it has none.
	UnsettledLimit int

	// WaitingPulls is for a broker whose consumers ask for messages. It is how many such requests are open; nil if the
	// broker does not say.
	WaitingPulls *int

	// Oldest is the age of the oldest waiting message; 0 if the broker does not say.
	Oldest time.Duration

	// Next describes, for people, the oldest message that the consumers have not finished. It is only set if the
	// queue's consumer is not Holdfast (see OtherClient), and the driver knows.
	Next string

	// Stopped names a setting for which the broker delivers nothing although messages may
	// wait, such as its owner's pause. It is empty if none stops it.
	// StoppedRemedy tells people what to do about it, if the driver knows.
	Stopped       string
	StoppedRemedy string

	// PartitionAges has the age of the first unfinished message of each partition that has one, by TOPIC/NUMBER.
	PartitionAges map[string]time.Duration

	// BehindKey is how many messages wait for a failed one of their key, which counts in Copies. Ready leaves them
	// out, and so does Oldest while the queue has a consumer.
	BehindKey int

	// Detour is true if retries and replays for this queue wait in another one, which only Holdfast's consumers read.
	// There, DetourRetention applies in place of Retention.
	Detour          bool
	DetourRetention time.Duration

	// Unread is a text for people if the queue's present consumers would not get those retries and replays.
	Unread string

	// Copies is how many of the queue's messages wait for a retry or in a hold, if the driver counts them.
	Copies int

	// OtherClient is true if the driver knows that Holdfast does not consume the queue.
	OtherClient bool

	// Risks lists rules of the broker that delete messages before anybody has received
	// them, or refuse new ones, soon or already.
	Risks []string

	// Missed says, for people, that the broker has deleted messages which the queue's consumers never got. It is empty
	// if the broker's numbers do not show that. PastLimits then names the limits that may have done so unnoticed.
	Missed     string
	PastLimits []string

	// ResetSteps says how to save the remaining messages, if a loss has left the consumers at a position that is gone.
	ResetSteps []string

	// Expires is how long the source may have no consumer before the broker deletes it;
	// 0 for never.
	Expires time.Duration

	// NativeLimit is how often the broker delivers a message before it removes it; 0 for no limit.
	NativeLimit int

	// Dead names the dead-letter queue to which such messages go, and is empty if they go nowhere. DeadErr says why they
	// are lost or cannot be read there. DeadBounds lists rules of the broker that will delete some of them there.
	Dead       string
	DeadErr    error
	DeadBounds []string

	// Stranded lists messages that the broker still stores but will never deliver again, as on JetStream after
	// NativeLimit deliveries. Each entry is a sequence number. MoreStranded counts those whose numbers are not known.
	Stranded     []string
	MoreStranded int

	// Parked is how many messages are parked, and ParkedOldest is the age of the
	// oldest; 0 if the broker does not say. ParkedBounds lists rules of the broker that
	// will delete some of the parked or held messages (by age, size or number).
	// ParkedErr says why nothing can be parked or held: [ErrMismatch] or
	// [ErrPermission]. It is no fault if the queue does not exist yet, because the
	// first session creates it.
	Parked       int
	ParkedOldest time.Duration
	ParkedBounds []string
	ParkedErr    error

	// Retention is how long the broker keeps a message in the source, and
	// ParkedRetention how long in the parked queue; 0 for ever.
	Retention       time.Duration
	ParkedRetention time.Duration

	// Unknown names what could not be found out, and why.
	Unknown []string
}

// Client is a consumer as its broker knows it.
type Client struct {
	// Name is what the client calls itself, so it is untrusted text. Host is where it connects
	// from. Each is empty if the broker does not say.
	Name string
	Host string

	// Partitions is how many of the queue's partitions it owns, on a broker that assigns them.
	Partitions int

	// Prefetch is how many unsettled messages it may have; 0 if the broker does not say.
	Prefetch int
}
