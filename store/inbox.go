package store

// The inbox lets a consumer apply each message once, although a broker may deliver it again. The consumer records the
// message's id in the same transaction as its effects, so both commit or neither does.

import (
	"context"
	"time"
)

// Handled is the record of a message that a consumer has handled.
type Handled struct {
	// Consumer and ID are the key: a message is handled once by each consumer.
	Consumer string
	ID       string

	// Replay is set if an operator had sent the message again after a failure. It is the id of that replay.
	Replay string

	// At is when it was recorded, by the database's clock. It begins again, like Duplicates, when Later changes.
	At time.Time

	// Duplicates is how often the message came again.
	Duplicates int

	// Queue and Type say where the first message came from. They are no part of the key. Each is empty if the consumer
	// did not know it, or if it is not text of at most 1,024 bytes.
	Queue string
	Type  string

	// Later has the places that have handled the id after the first one, as different work.
	Later InboxPlaces
}

// Place returns where the first message came from.
func (h Handled) Place() InboxPlace { return InboxPlace{Queue: h.Queue, Type: h.Type} }

// Places returns all places that have handled the id, in that order.
func (h Handled) Places() []InboxPlace { return append([]InboxPlace{h.Place()}, h.Later.List()...) }

// Mark is a high-water mark: how far a consumer has progressed through the events of one aggregate. An aggregate is the
// thing that a series of events is about, such as one order. With its mark, the consumer detects events that arrive out
// of order.
type Mark struct {
	// Time is the newest event's own time, which inbox.Latest uses. Sequence is the last event's number, which
	// inbox.Sequence uses.
	Time     time.Time
	Sequence int64

	// Stale counts the events that the mark had already passed, and Gaps those that came before their predecessor.
	Stale int
	Gaps  int
}

// InboxTx is the caller's transaction, for the inbox to write in.
type InboxTx interface {
	// RecordInbox records that h.Consumer has handled h.ID, and returns true. If there is a record already, it counts a
	// duplicate there, and returns false and that record, whatever its places are. If another transaction is recording the same message, it
	// waits until that one ends.
	RecordInbox(ctx context.Context, h Handled) (first bool, was Handled, err error)

	// ForgetInbox removes the record of a message that was not applied, so that the message runs when it comes again. A
	// missing record is not an error.
	ForgetInbox(ctx context.Context, consumer, id string) error

	// ComparePlaces reports whether p does the same work as one of the places of a record, by what was declared with
	// [Inbox.DeclareWork]. If a declaration is missing for that, the error is [ErrOtherPlace], and names its commands.
	ComparePlaces(ctx context.Context, record Handled, p InboxPlace) (same bool, err error)

	// SetLaterPlaces replaces [Handled].Later of a record that RecordInbox has returned in this transaction.
	SetLaterPlaces(ctx context.Context, consumer, id string, later InboxPlaces) error

	// Savepoint sets the inbox's savepoint, of which a transaction has one at a time. If the transaction has ended,
	// the error wraps sql.ErrTxDone, where the store can tell.
	Savepoint(ctx context.Context) error

	// EndSavepoint ends that savepoint. With rollBack, it first takes back all writes since, and the transaction can go on
	// even if one of its statements has failed.
	EndSavepoint(ctx context.Context, rollBack bool) error

	// HasRecords reports whether the inbox has any record of a consumer.
	HasRecords(ctx context.Context, consumer string) (bool, error)

	// LockMark returns the mark of an aggregate, and whether there was one. It locks the
	// mark until the transaction ends.
	LockMark(ctx context.Context, consumer, aggregate string) (Mark, bool, error)

	// SetMark writes the mark of an aggregate.
	SetMark(ctx context.Context, consumer, aggregate string, m Mark) error
}

// Inbox is the inbox's tables, for callers that have no transaction of their own, and for operators. It is safe for
// concurrent use.
type Inbox interface {
	// WithInbox runs fn in a transaction and commits it if fn returns nil.
	WithInbox(ctx context.Context, fn func(InboxTx) error) error

	// Handled returns the record of one message, or [ErrNotFound].
	Handled(ctx context.Context, consumer, id string) (Handled, error)

	// DeclareWork stores w. It replaces an earlier declaration of the same two places.
	DeclareWork(ctx context.Context, w Work) error

	// Mark returns the mark of one aggregate, or [ErrNotFound].
	Mark(ctx context.Context, consumer, aggregate string) (Mark, error)

	// PruneInbox removes up to limit records of a consumer that are older than age, oldest first, and returns how many.
	// While the consumer has set-aside messages ([Aside]), age counts back from the oldest of them, and not from now.
	// So when one of them is replayed, the inbox still knows whether it was applied.
	PruneInbox(ctx context.Context, consumer string, age time.Duration, limit int) (int, error)

	// Inboxes counts the records of each consumer.
	Inboxes(ctx context.Context) ([]InboxStatus, error)
}

// MaxCounted caps the counts of inbox records and of published rows, so that counting never reads a large table.
const MaxCounted = 100_000

// InboxStatus summarises the inbox records of one consumer.
type InboxStatus struct {
	Consumer   string
	Count      int // at most [MaxCounted]; the other numbers cover all records
	Oldest     time.Duration
	Duplicates int
}
