package inbox

import (
	"cmp"
	"context"
	"log/slog"
	"sync"

	"github.com/holdfast-mq/holdfast/store"
)

// Two handlers that share a consumer name and an id take each other's messages for duplicates, and lose their work in
// silence. So a record notes the place that its message came from: the queue and the type. A renamed queue looks just
// like that mistake, so the inbox only warns.

const twoPlacesAdvice = "If you have renamed a queue or a type, or if both are one event, keep the name and the ids that you give the inbox: " +
	"new ones forget the old records, so messages could take effect twice. Otherwise work is being lost. " +
	"Change only the handler that you added last, whichever of the two that is. " +
	"Once its queue is empty and nothing of it is parked, give it its own inbox name, or put the type into its id."

// placePair is two queues, or else two types, that have had the same id. They are sorted, because either may come first.
type placePair struct {
	consumer  string
	areTypes  bool
	low, high string
}

// maxTypePairs bounds the log and the memory. Producers choose the types, and a routing key may have an order's number.
const maxTypePairs = 100

var warned = struct {
	sync.Mutex
	pairs     map[placePair]bool
	typePairs int
}{pairs: map[placePair]bool{}}

// warnOfTwoPlaces compares a duplicate with the record of the first message.
func warnOfTwoPlaces(ctx context.Context, first, duplicate store.Handled) {
	pair, differ := pairOf(first, duplicate)
	if !differ || !admitWarning(pair) {
		return
	}
	// The places are sorted, because the order of arrival does not say which handler to change.
	one, other := first, duplicate
	if cmp.Or(cmp.Compare(one.Queue, other.Queue), cmp.Compare(one.Type, other.Type)) > 0 {
		one, other = other, one
	}
	slog.WarnContext(ctx, "holdfast: one id has come from two places, and the inbox handles it only once", "consumer", duplicate.Consumer,
		"queue", one.Queue, "type", one.Type, "other_queue", other.Queue, "other_type", other.Type, "advice", twoPlacesAdvice)
}

func pairOf(a, b store.Handled) (pair placePair, differ bool) {
	if knownToDiffer(a.Queue, b.Queue) {
		return placePair{b.Consumer, false, min(a.Queue, b.Queue), max(a.Queue, b.Queue)}, true
	}
	return placePair{b.Consumer, true, min(a.Type, b.Type), max(a.Type, b.Type)}, knownToDiffer(a.Type, b.Type)
}

// knownToDiffer is false for an empty value, as in the records of older programs.
func knownToDiffer(a, b string) bool { return a != "" && b != "" && a != b }

// admitWarning returns true once for each pair.
func admitWarning(pair placePair) bool {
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
