package rabbitmq

import (
	"maps"
	"slices"
	"sync"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker/rabbitmq/internal/wire"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
)

const (
	// maxRereadBytes is how much of a queue stays in memory for a second scan. Beyond it, that scan takes the messages again.
	maxRereadBytes = 256 << 20

	// deliveryOverhead estimates the memory of a delivery beside its bytes.
	deliveryOverhead = 1 << 10
)

// takenMessages remembers what a scan needs of the deliveries that it has not removed. Its zero value remembers nothing.
type takenMessages struct {
	cost readcost.Cost

	mu         sync.Mutex
	rereadable bool                     // messages has all of them
	bytes      int                      // of messages
	messages   map[uint64]amqp.Delivery // by tag
	counts     map[uint64]int           // what the broker has counted, once they are given back
}

// guardsLimit reports whether giving a message back brings it closer to a known limit.
func (t *takenMessages) guardsLimit() bool {
	return t.cost.Level == readcost.Costs && t.cost.Limit.Known()
}

// mayBeDropped reports whether giving a message back counts towards a limit that could not be looked up.
func (t *takenMessages) mayBeDropped() bool {
	return t.cost.Level == readcost.Costs && t.cost.Unknown != ""
}

// countAfterReturn ignores the count that a dead letter has brought from its old queue.
func (t *takenMessages) countAfterReturn(m *amqp.Delivery) int {
	count, _ := readCounter(m.Headers[headerDeliveryCount])
	if !m.Redelivered {
		count = 0
	}
	if t.cost.Counting == readcost.AlwaysCounts {
		return count + 1
	}
	if acquired, _ := readCounter(m.Headers[headerAcquiredCount]); count > min(acquired, int(t.cost.Limit.Or(0))) {
		return 0
	}
	return count
}

// isTooHigh reports whether a message must not be given back with this count.
func (t *takenMessages) isTooHigh(count int) bool {
	return t.guardsLimit() && t.cost.LooksLeft(count) < 0
}

func (t *takenMessages) add(m amqp.Delivery) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.counts == nil {
		t.counts = map[uint64]int{}
		t.messages = map[uint64]amqp.Delivery{}
	}
	count := t.countAfterReturn(&m)
	if count > 0 && (t.cost.Limit.Known() || t.mayBeDropped()) {
		t.counts[m.DeliveryTag] = count
	}
	if !t.rereadable && !t.isTooHigh(count) && !t.mayBeDropped() {
		return
	}
	bytes := t.bytes + memoryOf(&m)
	t.rereadable = t.rereadable && bytes <= maxRereadBytes
	if t.rereadable || t.isTooHigh(count) || t.mayBeDropped() && bytes <= maxScanBytes {
		t.messages[m.DeliveryTag] = withOwnHeaders(m)
		t.bytes = bytes
	}
}

func memoryOf(m *amqp.Delivery) int {
	return len(m.Body) + wire.TableSize(m.Headers) + deliveryOverhead
}

// withOwnHeaders is needed because reading a delivery changes its table.
func withOwnHeaders(m amqp.Delivery) amqp.Delivery {
	m.Headers = maps.Clone(m.Headers)
	return m
}

func (t *takenMessages) forget(tag uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if m, found := t.messages[tag]; found {
		t.bytes -= memoryOf(&m)
	}
	delete(t.messages, tag)
	delete(t.counts, tag)
}

// list returns the remembered deliveries whose counts are wanted, in order.
func (t *takenMessages) list(wanted func(count int) bool) (all []amqp.Delivery) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, tag := range slices.Sorted(maps.Keys(t.messages)) {
		if wanted(t.counts[tag]) {
			all = append(all, withOwnHeaders(t.messages[tag]))
		}
	}
	return all
}

func (t *takenMessages) highestCount() (highest int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, count := range t.counts {
		highest = max(highest, count)
	}
	return highest
}

// droppedFirst returns the remembered messages that an unknown limit would drop to leave so many missing: those with the
// highest counts. New arrivals can hide some of the loss. But if most of them are still there, no limit is the cause.
func (t *takenMessages) droppedFirst(missing int) []amqp.Delivery {
	t.mu.Lock()
	counts := slices.Sorted(maps.Values(t.counts))
	t.mu.Unlock()
	if !t.mayBeDropped() || len(counts) == 0 {
		return nil
	}
	lowest := counts[max(len(counts)-missing, 0)]
	survivors, _ := slices.BinarySearch(counts, lowest)
	if dropped := len(counts) - survivors; dropped >= 2*missing {
		return nil
	}
	return t.list(func(count int) bool { return count >= lowest })
}
