package management

import (
	"slices"
	"time"
)

// Snapshot is a broker at one moment, as far as the user may see it.
type Snapshot struct {
	// TakenAt is when the lists were complete, by this machine's clock.
	TakenAt time.Time

	// These three show whether the broker's clock is right. RoundTrip is how long the first request took, and AskedAt
	// is this machine's time halfway through it. ServerTime is the Date header of the answer, which has whole seconds.
	AskedAt    time.Time
	RoundTrip  time.Duration
	ServerTime time.Time

	Overview         Overview
	Nodes            []Node
	Queues           []Queue
	Exchanges        []Exchange
	Bindings         []Binding
	Policies         []Policy // operator policies too
	Permissions      []Permission
	TopicPermissions []TopicPermission
	Connections      []Connection
	Channels         []Channel
	Consumers        []Consumer

	// Denied says, for people, what is missing from the snapshot, and why. Mostly those are lists that this user may
	// not see.
	Denied []string

	// Calls is how many requests the snapshot took.
	Calls int
}

// Overview is the broker as a whole.
type Overview struct {
	Product     string // "RabbitMQ"
	Version     string // "4.3.6"
	Cluster     string
	RatesMode   string // none, basic or detailed
	StatsOff    bool   // numbers of messages and rates are not collected
	DefaultType string // default queue type; empty before 4.x
	Queues      int64  // in all virtual hosts
	Connections int64  // opened since the broker began to count
}

// Node is one node of the cluster.
type Node struct {
	Name          string
	Running       bool
	MemoryAlarm   bool
	MemoryUsed    int64 // bytes
	MemoryLimit   int64
	DiskAlarm     bool
	DiskFree      int64 // bytes
	DiskLimit     int64
	FilesUsed     int64 // file descriptors; this and FilesTotal are 0 if the version does not report them
	FilesTotal    int64
	SocketsUsed   int64
	SocketsTotal  int64
	Partitions    []string // the nodes from which a network partition separates it
	Plugins       []string
	Uptime        time.Duration
	DelayedPlugin bool // the delayed-message exchange plugin is enabled
}

// Queue is one queue with its effective arguments.
type Queue struct {
	VHost     string
	Name      string
	Type      string // classic, quorum, stream
	Durable   bool
	Exclusive bool
	Delete    bool // auto-delete
	Arguments Arguments
	Policy    string    // name of the policy in force
	Operator  string    // name of the operator policy in force
	Effective Arguments // the merged definitions of both policies, without Arguments; see [Queue.InForce]

	Node    string   // the node of the queue, or of its leader
	Members []string // the nodes of a quorum queue or stream
	Online  []string // the Members that are up
	State   string   // running, down, …

	Ready      int64
	Unacked    int64
	Messages   int64
	Bytes      int64
	ReadyBytes int64 // the part of Bytes that counts against x-max-length-bytes
	DeadLetter int64 // dead letters that it keeps until their target confirms them (messages_dlx)
	Consumers  int64

	// Delayed is how many of Messages wait for a delayed retry, which quorum queues have since RabbitMQ 4.3. They are
	// neither ready nor unacknowledged.
	Delayed int64

	// Passing is how many of Consumers are not services. Those are Holdfast's readers of failed messages (see
	// [Consumer.Passing]), and consumers that left some seconds ago and are still counted.
	Passing int64

	// Capacity is RabbitMQ's consumer capacity: the share of the time, from 0 to 1, in which the queue could deliver at
	// once. Below 1, messages wait for consumers.
	Capacity float64

	// HeadAt is the timestamp property of the message at the head; zero where
	// the broker or the message has none.
	HeadAt time.Time

	// IdleSince is when the queue was last used. It is zero while the queue is in use.
	IdleSince time.Time

	// DeliveryLimit is the effective limit of a quorum queue, or -1 for no limit. It is 0 if the broker does not report
	// it, as before RabbitMQ 4.
	DeliveryLimit int64

	Totals QueueTotals

	// Brief is true if the queue was read without statistics, because the broker has none, or has too many queues.
	// Totals, bytes, capacity and times are then zero.
	Brief bool
}

// QueueTotals count messages since the queue's statistics began. Prefer them to the API's rates, which miss whatever
// happens between two of its samples.
type QueueTotals struct {
	Published   int64
	Delivered   int64 // to consumers that acknowledge
	Automatic   int64 // delivered to consumers with auto-ack
	Fetched     int64 // taken with basic.get
	Grabbed     int64 // the part of Fetched that was taken with auto-ack
	Acked       int64
	Redelivered int64
}

// Finished is how many messages have left the queue because a consumer was done with them.
func (t QueueTotals) Finished() int64 { return t.Acked + t.Automatic + t.Grabbed }

// Exchange is one exchange. Its totals count since the node's statistics began.
type Exchange struct {
	VHost     string
	Name      string // empty is the default exchange
	Type      string
	Durable   bool
	Delete    bool // auto-delete
	Internal  bool
	Arguments Arguments
	Policy    string
	In        int64 // published to it
	Out       int64 // routed on
}

// Binding leads from an exchange to a queue or an exchange.
type Binding struct {
	VHost       string
	Source      string // empty is the default exchange
	Destination string
	ToExchange  bool
	Key         string
	Arguments   Arguments
}

// Policy is a policy or, with Operator, an operator policy.
type Policy struct {
	VHost      string
	Name       string
	Pattern    string
	ApplyTo    string // queues, exchanges, all, classic_queues, quorum_queues, streams
	Priority   int64
	Definition Arguments
	Operator   bool
}

// Permission holds a user's rights in a virtual host, as regular expressions.
type Permission struct {
	User      string
	VHost     string
	Configure string
	Write     string
	Read      string
}

// TopicPermission narrows a permission to routing keys of a topic exchange.
type TopicPermission struct {
	User     string
	VHost    string
	Exchange string
	Write    string
	Read     string
}

// Connection is one client.
type Connection struct {
	Name       string // "10.0.0.7:51034 -> 10.0.0.2:5672"
	ClientName string // connection_name of the client properties
	VHost      string
	User       string
	State      string // running, blocking, blocked, flow, …
	Node       string
	Channels   int64
	Since      time.Time

	Received       int64 // bytes from the client
	HasNoHeartbeat bool
}

// Channel is one channel.
type Channel struct {
	Name       string // "10.0.0.7:51034 -> 10.0.0.2:5672 (1)"
	Connection string
	VHost      string
	User       string
	Number     int64
	Prefetch   int64 // for each consumer; 0 means no limit
	Global     int64 // the prefetch of the whole channel; 0 means no limit
	Unacked    int64
	Unconfirm  int64 // published messages that the broker has not confirmed yet
	Consumers  int64
	Confirm    bool // publisher confirms are on
	State      string

	// These count messages since the channel was opened. Delivered counts only those that needed an acknowledgement.
	// Dropped is the part of Published that reached no queue.
	Delivered int64
	Acked     int64
	Published int64
	Dropped   int64
}

// Consumer is one subscription.
type Consumer struct {
	VHost     string
	Queue     string
	Tag       string
	Channel   string // name
	Prefetch  int64
	Ack       bool // it acknowledges
	Active    bool // false while it stands by for a queue's single active consumer
	Exclusive bool

	// Holdfast's consumers announce these in consumer arguments. Release is the version of the service. Hold is how
	// long a held message waits between its tries. A message is held if its service may be at fault, as in an outage.
	Release string
	Hold    time.Duration

	KeepsOrder bool // its failed messages stay unacknowledged while they wait
}

// IsSingleActive reports whether q delivers to only one of its consumers at a time. No policy can set that.
func (q *Queue) IsSingleActive() bool { return q.Arguments["x-single-active-consumer"] == true }

// KeepsOrder reports whether failed messages of q may wait among its unacknowledged ones.
func (s *Snapshot) KeepsOrder(q *Queue) bool {
	return slices.ContainsFunc(s.Consumers, func(c Consumer) bool { return c.KeepsOrder && c.VHost == q.VHost && c.Queue == q.Name })
}

// Arguments are arguments of a declaration or a policy, with JSON's types: numbers
// are float64, tables map[string]any.
type Arguments map[string]any

// Text returns a text argument and whether there is one.
func (a Arguments) Text(name string) (string, bool) {
	s, ok := a[name].(string)
	return s, ok
}

// Number returns a whole number and whether there is one.
func (a Arguments) Number(name string) (int64, bool) {
	n, ok := a[name].(float64)
	return int64(n), ok
}
