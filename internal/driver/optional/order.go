package optional

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

// CrashRecorder is a session on a broker whose delivery count rises after a graceful stop as it does after a crash. It
// keeps one small record on the broker for its queue, with which a consumer with a strict order tells the two apart.
type CrashRecorder interface {
	// UpdateCrashRecord replaces the record with the result of change. An empty record is none. After an error, the record
	// may be lost. Calls do not overlap.
	UpdateCrashRecord(ctx context.Context, change func(record []byte) []byte) error
}

// KeyOrderer is a session that delivers a message only after the previous one of its key is settled.
type KeyOrderer interface {
	// HasMessageWaitingForKey reports whether a message waits for the previous one of its key.
	HasMessageWaitingForKey() bool
}

// NamedKey is a key to order by whose meaning a driver knows, unlike that of a user's function. It is empty for any other.
type NamedKey string

// The named keys, spelled as for --order-by.
const (
	OrderingKey NamedKey = "ordering_key" // Message.OrderingKey
	OriginKey   NamedKey = "key"          // Message.Origin.Key
)

// KeyOwner is a session that lets failed messages wait in their places itself, but only by the broker's own key.
type KeyOwner interface {
	// OrderByNamedKey says by which key a consumer with Subscription.CallerOrders orders. Where that is the broker's, the
	// session keeps the order too, and sets Facts.KeepsPlace. Call it before Consume.
	OrderByNamedKey(key NamedKey)
}

// KeyBuffer is a session that itself keeps the messages which wait for their key, and has limited room for them.
type KeyBuffer interface {
	// IsBlockedByKeys reports whether they have taken all room in some part of the source, so that other keys wait too.
	IsBlockedByKeys() bool
}

// Limiter is a session whose source limits the unsettled messages, whatever the prefetch.
type Limiter interface {
	// MaxUnsettled returns that limit, or 0 for none.
	MaxUnsettled() int
}

// PrefetchRaiser is a session that can raise its prefetch as a single active consumer. When it ends, sessions with a
// prefetch of 1 get its unsettled messages in their order, however often those sessions end too.
type PrefetchRaiser interface {
	// CanRaisePrefetch reports whether that holds for this source.
	CanRaisePrefetch() bool

	// RaisePrefetch keeps the session the active consumer, unless one with a still larger prefetch waits. So call it
	// like the pause of a handover: with a prefetch of 1, after a message has run and before it is settled. It does
	// nothing if the session is paused.
	RaisePrefetch(ctx context.Context, prefetch int) error
}

// TurnConfirmer is a session whose source passes to the next consumer when the broker loses the connection, which the
// session may notice much later.
type TurnConfirmer interface {
	// ConfirmTurn returns once the broker is known to have had the session a moment ago. Otherwise it ends the session, at
	// the latest with ctx, so that its deliveries have lapsed.
	ConfirmTurn(ctx context.Context)
}

// AckBatcher is a session whose acknowledgements wait a moment for others.
type AckBatcher interface {
	// FlushAcks ends that wait for the deliveries that are settled. It does not block.
	FlushAcks()
}

// NotedDelivery is a delivery whose wait in the consumer can be noted on the broker. Operators then see and reach the
// message, and the next consumer gets it with its counts, at once.
type NotedDelivery interface {
	// NoteWait records that the delivery stays open until due, instead of being settled by s.
	NoteWait(s broker.Settlement, due time.Time)

	// NotedWait returns the wait that this consumer or an earlier one has noted, if there is one.
	NotedWait() (NotedWait, bool)

	// AfterWait returns what a new delivery would have: the headers, to which a replay adds some, and
	// [broker.Facts].MustPark.
	AfterWait() (headers map[string]any, mustPark error)
}

// NotedWait is the wait of a [NotedDelivery].
type NotedWait struct {
	Due         time.Time // an operator can bring it forward
	IsHeld      bool
	MayRunEarly bool // see [broker.Settlement]
	IsExpiring  bool // the broker may soon delete the message
}
