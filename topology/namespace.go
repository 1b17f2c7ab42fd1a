package topology

// Holdfast moves a failed message by publishing a copy, and then acknowledging the original. The queue that a service
// consumes is the source. A copy goes to one of three kinds of queue:
//
//   - A delay queue (a "rung") keeps it until its next attempt. There is one for each delay of the backoff.
//     When the queue's TTL expires, RabbitMQ dead-letters the copy to the return exchange, and so to the source.
//   - The hold queue keeps it through an outage.
//   - The parked queue keeps it for a person, who may replay it to the source.
//
// This file names and describes the exchanges and queues for all of this. Start at [Namespace.DeclaresFor].
//
// A source is server-named if RabbitMQ has made up its name, such as amq.gen-XYZ. Such a queue is gone with its client,
// so it shares its delay and parked queues with all others of its kind.

import (
	"crypto/sha256"
	"encoding/hex"
	"strconv"
	"strings"
	"time"
)

// Namespace is the prefix of the names that Holdfast's consumers share on one RabbitMQ. Its methods are the only
// definition of what they declare: the driver creates that, `holdfast doctor` compares it with the broker, and
// docs/brokers/rabbitmq.md is written from it.
type Namespace string

const (
	returnSuffix   = ".return"
	unroutedSuffix = ".unrouted"
	retryInfix     = ".retry."
	keyedInfix     = "-keyed." // marks the names for a source with [Source.KeepKey]
	replayInfix    = ".replay."
	receiptsInfix  = ".receipts."
	crashesInfix   = ".crashes."
	lockInfix      = ".lock."
	drainedSuffix  = ".drained"
	holdSuffix     = ".hold"

	// ParkedSuffix ends the name of every parked queue.
	ParkedSuffix = ".parked"

	// Reserved begins the names that RabbitMQ keeps for itself, those of server-named
	// queues among them. Nothing can be declared under it.
	Reserved = "amq."

	maxName = 255 // bytes: what AMQP allows
)

// Exchange names the exchange to which copies are published. Delay, hold and parked queues are bound to it.
func (n Namespace) Exchange() string { return string(n) }

// Return is the exchange that leads back to each source queue.
func (n Namespace) Return() string { return string(n) + returnSuffix }

// Unrouted names the exchange and the queue for unrouted copies, whose source queue is gone.
func (n Namespace) Unrouted() string { return string(n) + unroutedSuffix }

// Rung names the delay queue where copies from a source wait for d, such as holdfast.retry.5000.orders. The name
// contains the delay in milliseconds, so a changed delay makes a new queue, and a rolling deploy never declares one
// name with two TTLs.
func (n Namespace) Rung(source string, d time.Duration) string {
	return nameOrHash(n.SharedRung(d)+".", source)
}

// KeyedRung names the delay queue, and its exchange, that take the place of [Namespace.Rung] if copies must keep their
// routing key ([Source.KeepKey]).
func (n Namespace) KeyedRung(source string, d time.Duration) string {
	return nameOrHash(n.SharedRung(d)+keyedInfix, source)
}

// KeyedReturn is the exchange that leads back to a source with [Source.KeepKey].
func (n Namespace) KeyedReturn(source string) string {
	return nameOrHash(n.Return()+keyedInfix, source)
}

// SharedRung names the delay queue, and its exchange, that all server-named sources share, such as holdfast.retry.5000.
// The names of the other delay queues begin with it.
func (n Namespace) SharedRung(d time.Duration) string {
	return string(n) + retryInfix + strconv.FormatInt(d.Milliseconds(), 10)
}

// Parked names the parked queue of a source. With shared, and for a server-named source, it is the one queue of the
// whole namespace.
func (n Namespace) Parked(source string, shared bool) string {
	if shared || ServerNamed(source) {
		return string(n) + ParkedSuffix
	}
	return source + ParkedSuffix
}

// Replay names the exchange through which replayed messages reach a source, and no other queue.
func (n Namespace) Replay(source string) string { return nameOrHash(string(n)+replayInfix, source) }

// CrashRecord names a queue for a consumer with a strict order, which cannot count crashes in a copy, because that
// would lose the message's place. It leaves a note in this queue before it runs a message that may have crashed a
// process.
func (n Namespace) CrashRecord(source string) string {
	return nameOrHash(string(n)+crashesInfix, source)
}

// Lock names the queue that serves as a lock. A consumer with a strict order, which must be the only one, owns it while
// it consumes source.
func (n Namespace) Lock(source string) string { return nameOrHash(string(n)+lockInfix, source) }

// ReceiptQueue names the receipt queue of a failure store. A receipt is a consumer's report on a message that the store has
// replayed. name is one word, without a dot.
func (n Namespace) ReceiptQueue(name string) string { return string(n) + receiptsInfix + name }

// receiptQueueBytes is room for some 400,000 receipts. Then the broker drops the oldest.
const receiptQueueBytes = 64 << 20

// DeclaresReceiptQueue returns the topology of a failure store's receipt queue. The queue is classic: a quorum queue without a
// majority would hold up the connections on which consumers publish their receipts.
func (n Namespace) DeclaresReceiptQueue(name string) Topology {
	box := n.ReceiptQueue(name)
	return Topology{
		Exchanges: n.Declares().Exchanges[:1], // only n.Exchange()
		Queues:    []Queue{{Name: box, Type: "classic", Durable: true, Arguments: map[string]any{ArgMaxLengthBytes: int64(receiptQueueBytes)}}},
		Bindings:  []Binding{{Source: n.Exchange(), Destination: box, Key: box}},
	}
}

// DrainMark returns the exchange that serves as a flag: while it exists, a failure store is taking the messages of
// queue. Its name begins as the queue's does, so the queue's owner finds it, whatever the store's namespace is.
func DrainMark(queue string) Exchange {
	if len(queue)+len(drainedSuffix) > maxName {
		// Keep the start of the name, and make it unique with a hash of the whole.
		sum := sha256.Sum256([]byte(queue))
		start := strings.ToValidUTF8(queue[:maxName/2], "") // drops a character that the cut has split
		queue = start + hex.EncodeToString(sum[:16])
	}
	// No message passes through it, so its type does not matter. Internal keeps clients from publishing to it.
	return Exchange{Name: queue + drainedSuffix, Type: "fanout", Durable: true, Internal: true}
}

// Hold is the queue of messages that wait through an outage.
func Hold(source string) string { return source + holdSuffix }

// SourceOf returns the source of a parked or hold queue. It goes by the name alone, in any
// namespace.
func SourceOf(queue string) (source string, ok bool) {
	for _, suffix := range [...]string{ParkedSuffix, holdSuffix} {
		if source, ok := strings.CutSuffix(queue, suffix); ok {
			return source, true
		}
	}
	return "", false
}

// ServerNamed reports whether RabbitMQ has made up the name of a queue.
func ServerNamed(queue string) bool { return strings.HasPrefix(queue, Reserved) }

// nameOrHash joins a prefix and the name of a source. It hashes the source if the result would be too long.
func nameOrHash(prefix, source string) string {
	if name := prefix + source; len(name) <= maxName {
		return name
	}
	sum := sha256.Sum256([]byte(source))
	return prefix + hex.EncodeToString(sum[:16]) // the limit on a namespace's length leaves room for these 32 digits
}

// Place is the role of one of Holdfast's own exchanges or queues. The set is closed.
type Place string

// The roles. PlaceUnrouted has unrouted copies, PlaceRung is a delay queue, and PlaceReceipts is a receipt queue.
const (
	PlaceExchange Place = "root"
	PlaceReturn   Place = "return"
	PlaceUnrouted Place = "strays"
	PlaceRung     Place = "rung"
	PlaceReplay   Place = "replay"
	PlaceReceipts Place = "receipts"
	PlaceParked   Place = "parked"
	PlaceHold     Place = "hold"
	PlaceOrder    Place = "order" // a lock or a crash record
)

// Place returns the role of a name, or "" if Holdfast has no such name. It goes by the name alone, which another
// application may happen to use too.
func (n Namespace) Place(name string) Place {
	switch rest, inNamespace := strings.CutPrefix(name, string(n)); {
	case !inNamespace: // it may still be a parked or hold queue, which is named after its source
	case rest == "":
		return PlaceExchange
	case rest == returnSuffix, strings.HasPrefix(rest, returnSuffix+keyedInfix):
		return PlaceReturn
	case rest == unroutedSuffix:
		return PlaceUnrouted
	case strings.HasPrefix(rest, retryInfix):
		return PlaceRung
	case strings.HasPrefix(rest, replayInfix):
		return PlaceReplay
	case strings.HasPrefix(rest, crashesInfix), strings.HasPrefix(rest, lockInfix):
		return PlaceOrder
	case strings.HasPrefix(rest, receiptsInfix) && strings.Count(rest, ".") == 2: // one word follows ".receipts."
		if _, isParkedOrHold := SourceOf(name); !isParkedOrHold { // NS.receipts.parked belongs to a source NS.receipts
			return PlaceReceipts
		}
	}
	switch {
	case strings.HasSuffix(name, ParkedSuffix):
		return PlaceParked
	case strings.HasSuffix(name, holdSuffix):
		return PlaceHold
	default:
		return ""
	}
}

// LeadsTo reports whether Holdfast uses exchange to send messages to source. Here source is any queue in which a message
// was found, which may also be one of Holdfast's own.
//
// Holdfast writes a message's error and counts into failure headers on its copy, and any publisher could forge those.
// So a consumer trusts them only if the message came through such an exchange, which should be closed to other publishers.
// Other names in the namespace do not count, because they may belong to an application, and be open to everybody.
func (n Namespace) LeadsTo(exchange, source string) bool {
	switch rest, inNamespace := strings.CutPrefix(exchange, string(n)); {
	case !inNamespace:
		return false
	case rest == "", rest == returnSuffix, rest == unroutedSuffix: // Exchange, Return and Unrouted, which serve all queues
		return true
	case strings.HasPrefix(rest, replayInfix):
		return exchange == n.Replay(source)
	case strings.HasPrefix(rest, returnSuffix+keyedInfix):
		return exchange == n.KeyedReturn(source) || source == n.Unrouted() // the unrouted queue gets what any KeyedReturn cannot route
	case exchange == source && strings.HasPrefix(rest, retryInfix):
		// The message is in a delay queue, and came through an exchange of the same name. A KeyedRung has one.
		return strings.Contains(rest, keyedInfix)
	default: // the exchange of a SharedRung, whose name ends with the delay's digits
		delay, isDelay := strings.CutPrefix(rest, retryInfix)
		return isDelay && delay != "" && strings.Trim(delay, "0123456789") == ""
	}
}

// Declares returns the topology that all sources of the namespace share.
func (n Namespace) Declares() Topology {
	return Topology{
		Exchanges: []Exchange{
			{Name: n.Exchange(), Type: "direct", Durable: true},
			{Name: n.Unrouted(), Type: "fanout", Durable: true},
			{Name: n.Return(), Type: "direct", Durable: true, Arguments: map[string]any{ArgAlternate: n.Unrouted()}},
		},
		Queues:   []Queue{{Name: n.Unrouted(), Type: "quorum", Durable: true}},
		Bindings: []Binding{{Source: n.Unrouted(), Destination: n.Unrouted(), Key: n.Unrouted()}},
	}
}

// ReturnBinding is the binding by which copies return to a source queue.
func (n Namespace) ReturnBinding(source string) Binding {
	return Binding{Source: n.Return(), Destination: source, Key: source}
}

// Source is a queue that Holdfast consumes, with what its consumer asks for.
type Source struct {
	Queue        string
	Rungs        []time.Duration // the delays, each of which gets a delay queue
	QuorumRungs  bool            // the delay queues are quorum queues, not classic ones
	Hold         bool            // it has a hold queue
	SharedParked bool            // it uses the namespace's parked queue, not one of its own

	// KeepKey makes copies return with the routing key of their original, for other clients that read the queue.
	// Otherwise their key is the queue's name. It has no effect on a server-named queue.
	KeepKey bool
}

func (s Source) keepsKey() bool { return s.KeepKey && !ServerNamed(s.Queue) }

// DeclaresReturnBinding returns the part of [Namespace.DeclaresFor] that leads back to the source.
func (n Namespace) DeclaresReturnBinding(s Source) Topology {
	t := n.Declares()
	t.Bindings = append(t.Bindings, n.ReturnBinding(s.Queue)) // even with KeepKey: other consumers of the queue may lack that option
	if s.keepsKey() {
		// Return routes by the queue's name, which such a copy does not have as its key. So the source gets a fanout
		// exchange of its own.
		name := n.KeyedReturn(s.Queue)
		t.Exchanges = append(t.Exchanges, Exchange{Name: name, Type: "fanout", Durable: true, Arguments: map[string]any{ArgAlternate: n.Unrouted()}})
		t.Bindings = append(t.Bindings, Binding{Source: name, Destination: s.Queue, Key: s.Queue})
	}
	return t
}

// DeclaresFor returns the topology that a consumer of the source declares at startup. The source
// itself must exist.
func (n Namespace) DeclaresFor(s Source) Topology {
	t := n.DeclaresReturnBinding(s)
	for _, d := range s.Rungs {
		n.addDelayQueue(&t, s, d)
	}
	failureQueues := []string{n.Parked(s.Queue, s.SharedParked)}
	if s.Hold {
		failureQueues = append(failureQueues, Hold(s.Queue))
	}
	for _, name := range failureQueues {
		t.Queues = append(t.Queues, Queue{Name: name, Type: "quorum", Durable: true})
		t.Bindings = append(t.Bindings, Binding{Source: n.Exchange(), Destination: name, Key: name})
	}
	return t
}

// addDelayQueue adds to t the delay queue in which copies from a source wait for d.
//
// Each source normally has its own. A copy that its source refuses stays in the delay queue, and RabbitMQ tries only a
// few such copies at a time. In a shared queue, they would keep back the copies of all other sources.
func (n Namespace) addDelayQueue(t *Topology, s Source, d time.Duration) {
	q := Queue{Type: "classic", Durable: true, Arguments: map[string]any{ArgMessageTTL: d.Milliseconds(), ArgDeadLetterExchange: n.Return()}}
	if s.QuorumRungs {
		// At-most-once dead-lettering would lose a copy that cannot return when it expires.
		q.Type = "quorum"
		q.Arguments[ArgDeadLetterStrategy] = "at-least-once"
		q.Arguments[ArgOverflow] = "reject-publish" // at-least-once requires it
	}
	exchange := n.Exchange()
	q.Name = n.Rung(s.Queue, d)
	switch {
	case ServerNamed(s.Queue):
		// Such a source is gone with its client, and would leave its own delay queues behind. The shared queue has a
		// fanout exchange, which ignores the routing key. So the key can name the source until the copy returns.
		q.Name = n.SharedRung(d)
		exchange = q.Name
	case s.keepsKey():
		// Fanout exchanges before and after the delay queue let the copy keep its original routing key.
		q.Name = n.KeyedRung(s.Queue, d)
		q.Arguments[ArgDeadLetterExchange] = n.KeyedReturn(s.Queue)
		exchange = q.Name
	default:
		q.Arguments[ArgDeadLetterKey] = s.Queue // the copy arrives with the delay queue's name as its key
	}
	if exchange == q.Name { // the queue has its own exchange
		t.Exchanges = append(t.Exchanges, Exchange{Name: exchange, Type: "fanout", Durable: true})
	}
	t.Queues = append(t.Queues, q)
	t.Bindings = append(t.Bindings, Binding{Source: exchange, Destination: q.Name, Key: q.Name})
}

// Needs are the grants that a consumer of the source uses.
func (n Namespace) Needs(s Source) []Grant {
	// Describe what the consumer does as a manifest, which knows the grants for that.
	m := Manifest{Declares: n.DeclaresFor(s), Consumes: []Consumption{{Queue: s.Queue}}}
	for _, x := range m.Declares.Exchanges {
		if x.Name != n.Unrouted() { // only the broker publishes to it
			m.Publishes = append(m.Publishes, Publication{Exchange: x.Name})
		}
	}
	if s.Hold {
		m.Consumes = append(m.Consumes, Consumption{Queue: Hold(s.Queue)}) // it takes held messages back out itself
	}
	return m.Needs()
}
