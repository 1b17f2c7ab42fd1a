package storememo

// Untaken is the kind of the memos with a [Scan] of the failed messages that serve leaves on a broker, and does not
// take into the store. With them, a search of the store can say what it does not cover. The key is the broker's name.
const Untaken = "untaken"

// Scan is what serve last saw on one broker. The names of its fields are stored as JSON.
type Scan struct {
	Queues []Queue

	// Incomplete means that serve should find queues by patterns, and could not list them all.
	Incomplete bool
}

// Queue is a queue that has failed messages. Source is the queue in which they have failed, and may be empty.
type Queue struct {
	Queue    string
	Source   string
	Messages int64

	// MayBeLive says that only its name suggests failures, so its messages may be live work.
	MayBeLive bool `json:",omitempty"`
}
