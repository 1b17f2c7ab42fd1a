package rabbitmq

// A scan may need the content of the messages that it has given back: to show them again to the command's next scan, to
// replace one that is near the queue's delivery limit by a copy, or to put back those that an unknown limit has
// dropped. This section keeps that content, and the delivery counts.
//
// A quorum queue drops a message whose delivery count passes its limit. Before RabbitMQ 4.3, giving a message back
// raises that count. A limit is unknown if a policy may set it, and the policies could not be looked up.

import (
	"maps"
	"slices"
	"sync"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/rabbitmq/internal/wire"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/driver/spool"
)

const (
	// maxRereadBytes is how much of a queue stays in memory for a second scan. Beyond it, that scan takes the messages
	// again.
	maxRereadBytes = 256 << 20

	// deliveryOverhead estimates the memory of a delivery beside its bytes.
	deliveryOverhead = 1 << 10
)

// takenMessages remembers what a scan needs of the deliveries that it has not removed. It is keyed by delivery tag. Its
// zero value remembers nothing.
type takenMessages struct {
	cost     readcost.Cost // Level is readcost.Costs if giving a message back counts towards a limit
	toStored func(*amqp.Delivery) *broker.Stored

	mu         sync.Mutex
	rereadable bool                     // messages has every delivery, so that a second scan can use it
	bytes      int                      // the estimated memory of messages
	messages   map[uint64]amqp.Delivery // by tag
	counts     map[uint64]int           // by tag: the delivery count that each will have once it is given back
	spooled    map[uint64]spool.Entry   // by tag: those that keep has moved from messages to spool
	spool      spool.File               // a temporary file
}

// guardsLimit reports whether giving a message back brings it closer to a known limit.
func (t *takenMessages) guardsLimit() bool {
	return t.cost.Level == readcost.Costs && t.cost.Limit.Known()
}

// mayBeDropped reports whether giving a message back counts towards a limit that could not be looked up.
func (t *takenMessages) mayBeDropped() bool {
	return t.cost.Level == readcost.Costs && t.cost.Unknown != "" // Unknown says why it could not
}

// countAfterReturn returns the delivery count that m will have once it is given back. A dead letter may still have the
// x-delivery-count header from its old queue. Such a foreign count means nothing to this queue, and is taken for 0.
func (t *takenMessages) countAfterReturn(m *amqp.Delivery) int {
	count, _ := readCounter(m.Headers[headerDeliveryCount])
	if !m.Redelivered { // a first delivery has no count of its own
		count = 0
	}
	if t.cost.Counting == readcost.AlwaysCounts { // before RabbitMQ 4.3
		return count + 1
	}
	// From 4.3 on, giving back adds nothing, and leaves a foreign count in the header. A true count exceeds neither the
	// acquired count, which includes every delivery, nor the limit. Without a known limit, the result is 0.
	if acquired, _ := readCounter(m.Headers[headerAcquiredCount]); count > min(acquired, int(t.cost.Limit.Or(0))) {
		return 0
	}
	return count
}

// isTooHigh reports whether a message must not be given back with this count, because it would be too near the limit.
func (t *takenMessages) isTooHigh(count int) bool {
	return t.guardsLimit() && t.cost.ReadsLeft(count) < 0
}

// add records a delivery's count, and its content if that may be needed.
func (t *takenMessages) add(m amqp.Delivery) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.counts == nil {
		t.counts = map[uint64]int{}
		t.messages = map[uint64]amqp.Delivery{}
		t.spooled = map[uint64]spool.Entry{}
	}
	count := t.countAfterReturn(&m)
	if count > 0 && (t.cost.Limit.Known() || t.mayBeDropped()) {
		t.counts[m.DeliveryTag] = count
	}
	// The content may be needed for a second scan, for a replacement, or to put the message back.
	if t.rereadable || t.isTooHigh(count) || t.mayBeDropped() {
		t.messages[m.DeliveryTag] = withClonedHeaders(m)
		t.bytes += memoryOf(&m)
		t.rereadable = t.rereadable && t.bytes <= maxRereadBytes
	}
}

// keep is called for a message that will be given back. If memory is full (maxScanBytes), it moves the message to the
// file, provided that it is remembered only in case an unknown limit drops it.
func (t *takenMessages) keep(tag uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	m, found := t.messages[tag]
	onlyForRestoring := !t.rereadable && t.mayBeDropped()
	if !found || !onlyForRestoring || t.bytes <= maxScanBytes {
		return
	}
	t.bytes -= memoryOf(&m)
	delete(t.messages, tag)
	// After an error, the content is forgotten. If the limit then drops the message, the scan reports it as missing.
	if entry, err := t.spool.Add(t.toStored(&m)); err == nil {
		t.spooled[tag] = entry
	}
}

func memoryOf(m *amqp.Delivery) int {
	return len(m.Body) + wire.TableSize(m.Headers) + deliveryOverhead
}

// withClonedHeaders returns m with a clone of its headers, because decoding a delivery changes them.
func withClonedHeaders(m amqp.Delivery) amqp.Delivery {
	m.Headers = maps.Clone(m.Headers)
	return m
}

// forget is called for a message that the scan removes from the queue.
func (t *takenMessages) forget(tag uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if m, found := t.messages[tag]; found {
		t.bytes -= memoryOf(&m)
	}
	delete(t.messages, tag)
	delete(t.spooled, tag)
	delete(t.counts, tag)
}

// list returns the deliveries in memory, in order.
func (t *takenMessages) list() (all []amqp.Delivery) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, tag := range slices.Sorted(maps.Keys(t.messages)) {
		all = append(all, withClonedHeaders(t.messages[tag]))
	}
	return all
}

// tags returns, in order, the tags of the remembered messages whose counts wanted accepts.
func (t *takenMessages) tags(wanted func(count int) bool) []uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	all := slices.AppendSeq(slices.Collect(maps.Keys(t.messages)), maps.Keys(t.spooled))
	slices.Sort(all)
	return slices.DeleteFunc(all, func(tag uint64) bool { return !wanted(t.counts[tag]) })
}

// stored returns a remembered message, from memory or from the file.
func (t *takenMessages) stored(tag uint64) (*broker.Stored, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if m, found := t.messages[tag]; found {
		return t.toStored(new(withClonedHeaders(m))), nil
	}
	return t.spool.Read(t.spooled[tag])
}

func (t *takenMessages) close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.spool.Close()
}

func (t *takenMessages) highestCount() (highest int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, count := range t.counts {
		highest = max(highest, count)
	}
	return highest
}

// droppedFirst returns the tags of the messages that an unknown limit has most likely dropped, given how many the queue
// lacks after the requeue (at least one). A limit drops all messages from a certain count on, so these are the ones
// with the highest counts.
//
// With equal counts, it may return more tags than messages are missing: with the counts 1, 3, 3, 3 and two missing, it
// returns three. That is plausible, since new arrivals can hide some of the loss. But if it would return at least twice
// as many as are missing, it assumes another cause than a limit, and returns none.
func (t *takenMessages) droppedFirst(missing int) (tags []uint64) {
	t.mu.Lock()
	counts := slices.Sorted(maps.Values(t.counts))
	t.mu.Unlock()
	if !t.mayBeDropped() || len(counts) == 0 {
		return nil
	}
	lowestDropped := counts[max(len(counts)-missing, 0)]
	survivors, _ := slices.BinarySearch(counts, lowestDropped) // how many have a lower count
	if dropped := len(counts) - survivors; dropped >= 2*missing {
		return nil
	}
	return t.tags(func(count int) bool { return count >= lowestDropped })
}
