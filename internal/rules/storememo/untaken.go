package storememo

// Untaken is the kind of the memos with a [Scan] of the failed messages that serve leaves on a broker. With them, a search can
// say what it does not cover. Each is named after its broker.
const Untaken = "untaken"

// Scan is what serve last saw on one broker. The names of its fields are stored as JSON.
type Scan struct {
	Queues []Queue

	// Incomplete means that serve should find queues by patterns, and could not list them all.
	Incomplete bool
}

// Queue is a parked or dead-letter queue with messages. Source may be empty.
type Queue struct {
	Queue    string
	Source   string
	Messages int64

	// MayBeLive says that only its name suggests failures.
	MayBeLive bool `json:",omitempty"`
}
