package broker

// Some teams allow a service to create nothing on the broker, so its queues and permissions must be made in advance.
// Holdfast needs queues in which failed messages wait for a retry, are held, or are parked. A failure store collects
// them.

import "context"

// Role is a job that needs permissions of its own. The set may grow.
type Role string

// The roles.
const (
	RoleConsumer Role = "consumer" // consumes a queue, and retries, holds and parks its messages
	RoleOperator Role = "operator" // browses, replays and discards them
	RoleStore    Role = "store"    // drains them into a failure store, and replays from there
)

// Needs says who works on which queue.
type Needs struct {
	Role Role

	// Queue is the queue that the service consumes. It may be empty if DeadLetters is not.
	Queue string

	// DeadLetters are further queues that an operator or a store reads.
	DeadLetters []string

	// Receipts names the queue in which consumers report the outcomes of replays, as for [Collector.Collect]. Empty
	// means none.
	Receipts string

	// Principal gets the permissions: an IAM role, a member or a user, as the broker writes it. It may be empty.
	Principal string
}

// Provisioner is a driver that can describe the resources and the least permissions that it needs.
type Provisioner interface {
	// Provision returns a text that creates and grants all of that, so that the driver itself creates nothing. A
	// resource that several needs share appears once. It may read the broker, and changes nothing.
	Provision(ctx context.Context, needs []Needs) (Script, error)
}

// Script is a text for another tool.
type Script struct {
	Format string `json:"format"` // "terraform" or "shell"
	Text   string `json:"text"`
}

// GrantChecker is a driver that can test its permissions without touching a message.
type GrantChecker interface {
	// CheckGrants returns an [ErrPermission] with one line for each missing grant.
	CheckGrants(ctx context.Context, needs Needs) error
}
