// Package untaken is the stored record of the failed messages that serve leaves on a broker. With it, a search of the
// store can say what it does not cover.
package untaken

// MemoKind is that of the memos with a [Scan]. Each is named after its broker.
const MemoKind = "untaken"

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
}
