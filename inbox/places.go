package inbox

import (
	"cmp"
	"context"
	"log/slog"
	"sync"

	"github.com/holdfast-mq/holdfast/store"
)

// The inbox records each handled message under a consumer name and the message's id. Two handlers that share both take
// each other's messages for duplicates, and silently lose their work. So a record also notes its message's origin: the
// queue and the type. A duplicate from another origin suggests that mistake. But a renamed queue looks just the same,
// so the inbox only warns.

const twoOriginsAdvice = "If you have renamed a queue or a type, or if both are one event, keep the name and the ids that you give the inbox: " +
	"new ones forget the old records, so messages could take effect twice. Otherwise work is being lost. " +
	"Change only the handler that you added last, whichever of the two that is. " +
	"Once its queue is empty and nothing of it is parked, give it its own inbox name, or put the type into its id."

// originPair is two queues, or else two types, that have had the same id. They are sorted, because either may come first.
type originPair struct {
	consumer  string
	areTypes  bool
	low, high string
}

// maxTypePairs bounds the warnings about types, and the memory for them. There may be any number of types: a routing
// key replaces a missing type, and may contain an order's number.
const maxTypePairs = 100

// warned has the pairs that this process has warned of.
var warned = struct {
	sync.Mutex
	pairs     map[originPair]bool
	typePairs int
}{pairs: map[originPair]bool{}}

// warnIfOriginsDiffer logs a warning if a duplicate has another queue or type than the record of the first message.
func warnIfOriginsDiffer(ctx context.Context, first, duplicate store.Handled) {
	pair, differ := pairOf(first, duplicate)
	if !differ || !admitWarning(pair) {
		return
	}
	// The origins are sorted, because the order of arrival does not say which handler to change.
	one, other := first, duplicate
	if cmp.Or(cmp.Compare(one.Queue, other.Queue), cmp.Compare(one.Type, other.Type)) > 0 {
		one, other = other, one
	}
	slog.WarnContext(ctx, "holdfast: one id has come from two places, and the inbox handles it only once", "consumer", duplicate.Consumer,
		"queue", one.Queue, "type", one.Type, "other_queue", other.Queue, "other_type", other.Type, "advice", twoOriginsAdvice)
}

// pairOf returns the queues of a and b if those differ, and otherwise their types.
func pairOf(a, b store.Handled) (pair originPair, differ bool) {
	if knownToDiffer(a.Queue, b.Queue) {
		return originPair{consumer: b.Consumer, low: min(a.Queue, b.Queue), high: max(a.Queue, b.Queue)}, true
	}
	types := originPair{consumer: b.Consumer, areTypes: true, low: min(a.Type, b.Type), high: max(a.Type, b.Type)}
	return types, knownToDiffer(a.Type, b.Type)
}

// knownToDiffer reports whether a and b are both known, and differ. The records of older programs have neither a queue
// nor a type.
func knownToDiffer(a, b string) bool { return a != "" && b != "" && a != b }

// admitWarning reports whether to warn of pair, and remembers it. It returns true at most once for each pair.
func admitWarning(pair originPair) bool {
	warned.Lock()
	defer warned.Unlock()
	isFull := pair.areTypes && warned.typePairs >= maxTypePairs
	if isFull || warned.pairs[pair] {
		return false
	}
	warned.pairs[pair] = true
	if pair.areTypes {
		warned.typePairs++
	}
	return true
}
