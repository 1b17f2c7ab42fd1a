package batching

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/consumer/handlercall"
)

// InboxLog is what the inbox has done during one call of a batch handler. It is safe for concurrent use.
type InboxLog struct {
	// Shared is true if the call has more than one message.
	Shared bool

	// MovedMark is set once a guard has moved a mark.
	MovedMark atomic.Bool

	// MustSplit is set if the inbox could not tell which message a mark belongs to.
	MustSplit atomic.Bool

	// AppliesTogether is set if the messages share their statements, so that half a batch costs nearly as much as a whole one.
	AppliesTogether atomic.Bool

	used       atomic.Bool
	writes     sync.Map
	identified atomic.Bool // the inbox was asked for the id of one of the call's messages
	stray      bool        // it belongs to no handler's context
}

// A handler may give the inbox a context of its own, such as context.Background(). Then only its messages lead to its log.
var (
	logsByMessage sync.Map // of *broker.Message to *InboxLog
	strayWrites   atomic.Uint64
)

// Watch is called before the handler, and end after it. A write with an unknown context in between counts as the handler's if
// that has taken an id from the inbox. Counting it for every handler would repeat the effects of those without an inbox.
func (l *InboxLog) Watch(batch []*broker.Message) (end func()) {
	before := strayWrites.Load()
	for _, m := range batch {
		logsByMessage.Store(m, l)
	}
	return func() {
		for _, m := range batch {
			logsByMessage.Delete(m)
		}
		if l.identified.Load() && strayWrites.Load() != before {
			l.used.Store(true)
		}
	}
}

// NoteIdentified notes that the inbox was asked for the id of m.
func NoteIdentified(m *broker.Message) {
	log, _ := logsByMessage.Load(m)
	if l, watched := log.(*InboxLog); watched {
		l.identified.Store(true)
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
	return &InboxLog{stray: handlercall.MemoOf(ctx) == nil}
}

// AddWrite notes a write in the handler's transaction. id is comparable, and identifies a write that is never repeated after
// its commit. It is nil for other writes.
func (l *InboxLog) AddWrite(id any) {
	l.used.Store(true)
	if l.stray {
		strayWrites.Add(1)
	}
	if id != nil {
		l.writes.Store(id, nil)
	}
}

// Used reports whether there was any write.
func (l *InboxLog) Used() bool { return l.used.Load() }

// CanCompare reports whether a second call can show anything. If not, it would only repeat the handler's effects.
func (l *InboxLog) CanCompare() bool {
	for range l.writes.Range {
		return true
	}
	return false
}

// Compare says what a second call with the same messages shows about the transaction of the first. Both results are false
// if it shows nothing.
func (l *InboxLog) Compare(second *InboxLog) (committed, rolledBack bool) {
	for id := range l.writes.Range {
		if _, repeated := second.writes.Load(id); !repeated {
			return true, false
		}
		rolledBack = true
	}
	return false, rolledBack
}
