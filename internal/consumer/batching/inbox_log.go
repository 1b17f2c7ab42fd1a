package batching

// The inbox (package inbox) makes a handler idempotent, by recording each message's id in the handler's database
// transaction. It can also keep a high-water mark, the newest version seen, for each entity such as an order, and drop
// older messages. When a batch fails, the consumer must know what the inbox has written, to decide which messages can
// safely run again. The inbox reports that in an InboxLog, which it finds in the handler's context.

import (
	"context"
	"sync/atomic"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/consumer/handlercall"
)

// InboxLog is what the inbox has done during one call of a batch handler. It is safe for concurrent use.
type InboxLog struct {
	// Shared is true if the call has more than one message.
	Shared bool

	// MovedMark is set once the inbox has advanced a high-water mark.
	MovedMark atomic.Bool

	// MustSplit is set if the handler puts one message off (inbox.SetAside) after a mark has moved, and the inbox cannot
	// tell whether that message has moved it. The consumer then runs the batch again in halves.
	MustSplit atomic.Bool

	// AppliesTogether is set if the handler writes all messages with the same SQL statements. Half a batch then costs
	// nearly as much as a whole one, so the consumer is slower to halve a failed batch.
	AppliesTogether atomic.Bool

	used       atomic.Bool // see Used
	identified atomic.Bool // the inbox was asked for the id of one of the call's messages
	stray      bool        // InboxLogOf made this log for a context that comes from no handler
}

// A handler may give the inbox a context of its own, such as context.Background(). The inbox then cannot find the
// handler's log, and its writes are "stray": they are only counted, for the whole process. But the handler also asks the
// inbox for the ids of its messages, and those messages still lead to the log.
var strayWrites atomic.Uint64

// Watch makes [InboxLog.Used] true if there is a stray write during a call of the handler. Call it before the handler,
// and call end afterwards.
//
// The write may be another handler's, so it counts only if this one has asked the inbox for the id of one of its
// messages. Otherwise a handler that uses no inbox would be taken for idempotent, and its effects would be repeated.
func (l *InboxLog) Watch() (end func()) {
	before := strayWrites.Load()
	return func() {
		if l.identified.Load() && strayWrites.Load() != before {
			l.used.Store(true)
		}
	}
}

// NoteIdentified notes that the inbox was asked for the id of m.
func NoteIdentified(m *broker.Message) {
	if call := running(m); call != nil && call.Inbox != nil {
		call.Inbox.identified.Store(true)
	}
}

type inboxLogKey struct{}

// WithInboxLog returns a context that carries l.
func WithInboxLog(ctx context.Context, l *InboxLog) context.Context {
	return context.WithValue(ctx, inboxLogKey{}, l)
}

// InboxLogOf returns the log of a batch handler's context. For any other context it returns a log that nobody reads.
func InboxLogOf(ctx context.Context) *InboxLog {
	if l, ok := ctx.Value(inboxLogKey{}).(*InboxLog); ok {
		return l
	}
	// Every handler's context has a memo. With one, this is a handler of single messages, whose writes concern no batch.
	fromHandler := handlercall.MemoOf(ctx) != nil
	return &InboxLog{stray: !fromHandler}
}

// AddWrite notes a write in the handler's transaction.
func (l *InboxLog) AddWrite() {
	l.used.Store(true)
	if l.stray {
		strayWrites.Add(1)
	}
}

// Used reports whether there was any write. If so, the handler had a transaction, which an error may have rolled back.
func (l *InboxLog) Used() bool { return l.used.Load() }
