package topology

// This file works out where RabbitMQ takes a queue's dead letters, and whether it can lose them on the way. One hop
// leads from a queue through its dead-letter exchange to other queues. If such a queue has a TTL and a dead-letter
// exchange too, the message moves on by itself, and the path has another hop. Start at [Paths].
//
// The routing keys of a queue's messages are known only from its bindings. So a key here may have the wildcards * and #,
// and then stands for all real keys that it matches. [Index.Route] returns the queues that get every one of them.

import (
	"slices"
	"strings"
)

// Promise is the delivery guarantee of a hop. The set is closed.
type Promise string

// The promises, from the best to the worst.
const (
	// Confirmed: the message leaves the queue only once all targets have it.
	Confirmed Promise = "confirmed"

	// AtMostOnce: it is published without waiting. A target that is down, full
	// or being elected loses it.
	AtMostOnce Promise = "at-most-once"

	// BlackHole: nothing takes it. It is gone.
	BlackHole Promise = "black hole"
)

// Cause is why a queue dead-letters or drops a message. The set is closed.
type Cause string

// The causes.
const (
	CauseRejected Cause = "rejected"       // by a consumer, without requeue
	CauseExpired  Cause = "expired"        // the queue has a TTL; a topology does not show whether messages bring their own
	CauseLength   Cause = "maxlen"         // the queue is full
	CauseLimit    Cause = "delivery_limit" // a quorum queue has delivered it too often
)

// Rules are the routing rules that depend on the broker's version.
type Rules struct {
	// DefaultLimit is the delivery limit of a quorum queue that names none: 20
	// from RabbitMQ 4.0 on, 0 (none) before.
	DefaultLimit int64
}

// RulesOf returns the rules of a RabbitMQ version, as "4.3.6".
func RulesOf(version string) Rules {
	major, _, _ := strings.Cut(version, ".")
	if len(major) == 1 && major < "4" { // one digit below 4; an unknown version counts as a recent one
		return Rules{}
	}
	return Rules{DefaultLimit: 20}
}

// Limit returns the effective delivery limit of a queue, or 0 if it has none.
func (r Rules) Limit(q *Queue) int64 {
	if q.Type != "quorum" {
		return 0
	}
	if n, ok := q.Number(ArgDeliveryLimit); ok {
		return max(n, 0) // a negative limit means none
	}
	return r.DefaultLimit
}

// Path is the route of one queue's dead letters.
type Path struct {
	Queue  string  `json:"queue"`
	Causes []Cause `json:"causes"`
	Limit  int64   `json:"delivery_limit,omitempty"` // see [Rules.Limit]
	Hops   []Hop   `json:"hops"`                     // the first starts at Queue

	// Ends are the queues in which a dead letter comes to rest. There may be none.
	//
	// Cycle says that a dead letter can come back to a queue of the path. RabbitMQ drops a message that goes round a
	// cycle by expiry alone, without a rejection. Dropped says that this is certain to happen: every queue of the cycle
	// has a TTL, and no hop depends on an unknown routing key.
	Ends    []string `json:"ends,omitempty"`
	Cycle   bool     `json:"cycle,omitempty"`
	Dropped bool     `json:"dropped,omitempty"`
}

// Hop is one dead-lettering: from Queue, through Exchange, to the queues in Reaches.
type Hop struct {
	Queue    string   `json:"queue"`
	Exchange string   `json:"exchange"`
	Exists   bool     `json:"exists"`              // whether Exchange exists
	Keys     []string `json:"keys"`                // the routing keys that the dead letters have
	Lost     []string `json:"lost_keys,omitempty"` // those of Keys that reach no queue
	Reaches  []string `json:"reaches,omitempty"`
	Promise  Promise  `json:"promise"`
}

// Paths returns the dead-letter paths, sorted by the names of their queues. A queue without a dead-letter exchange is
// left out, unless it drops messages by itself. Then its path has no hops.
func Paths(x *Index, rules Rules) (paths []Path) {
	names := make([]string, 0, len(x.queues))
	for name := range x.queues {
		names = append(names, name)
	}
	slices.Sort(names)
	for _, name := range names {
		q := x.queues[name]
		if _, ok := q.DeadLetter(); !ok && !rules.drops(q) {
			continue
		}
		paths = append(paths, x.path(q, rules))
	}
	return paths
}

// drops reports whether a queue loses messages by itself.
func (r Rules) drops(q *Queue) bool {
	return slices.ContainsFunc(r.causes(q), func(c Cause) bool { return c != CauseRejected })
}

// causes lists why q may give up a message. CauseRejected always comes first, because a consumer can reject on any
// queue.
func (r Rules) causes(q *Queue) []Cause {
	causes := []Cause{CauseRejected}
	if _, ok := q.Number(ArgMessageTTL); ok {
		causes = append(causes, CauseExpired)
	}
	_, hasMaxLength := q.Number(ArgMaxLength)
	_, hasMaxBytes := q.Number(ArgMaxLengthBytes)
	isBounded := hasMaxLength || hasMaxBytes
	// With any other overflow mode, a full queue dead-letters a message: its oldest, or with reject-publish-dlx the new one.
	if isBounded && q.Text(ArgOverflow) != "reject-publish" {
		causes = append(causes, CauseLength)
	}
	if r.Limit(q) > 0 {
		causes = append(causes, CauseLimit)
	}
	return causes
}

func (x *Index) path(q *Queue, rules Rules) Path {
	w := pathWalker{index: x, path: Path{Queue: q.Name, Causes: rules.causes(q), Limit: rules.Limit(q)}, visited: map[string]bool{}}
	const certain = true // every message of q starts on this path
	w.visit(q, x.incomingKeys(q), certain)
	slices.Sort(w.path.Ends)
	w.path.Ends = slices.Compact(w.path.Ends)
	return w.path
}

// pathWalker follows one path. Each branch has its own keys and its own stack: two branches that meet
// are no cycle.
type pathWalker struct {
	index   *Index
	path    Path
	stack   []*Queue        // from the first queue to here
	visited map[string]bool // queues, each with the keys it was reached under
}

// visit follows the messages that arrive in q with one of keys. A key with a wildcard stands for many real keys, and
// certain is false if only some of those lead here.
func (w *pathWalker) visit(q *Queue, keys []string, certain bool) {
	if cycleStart := slices.Index(w.stack, q); cycleStart >= 0 {
		w.path.Cycle = true
		// Every queue after the first is on the stack because it has a TTL. But the first may have none, and then the
		// cycle needs another cause, such as a consumer's rejection.
		allExpire := !slices.ContainsFunc(w.stack[cycleStart:], hasNoTTL)
		if certain && allExpire {
			w.path.Dropped = true
		}
		return
	}
	visitKey := q.Name + "\x00" + strings.Join(keys, "\x00")
	if w.visited[visitKey] {
		return
	}
	w.visited[visitKey] = true
	exchange, deadLetters := q.DeadLetter()
	isFirst := len(w.stack) == 0
	movesOnByItself := deadLetters && !hasNoTTL(q)
	if !isFirst && !movesOnByItself { // after its first queue, a path follows only expiry
		w.path.Ends = append(w.path.Ends, q.Name)
		return
	}
	if !deadLetters { // the first queue just drops its messages
		return
	}
	hop := w.index.hop(q, exchange, keys)
	w.path.Hops = append(w.path.Hops, hop)
	w.stack = append(w.stack, q)
	var surelyReached []string // the rest of hop.Reaches get a message only if it has the right key
	for _, key := range hop.Keys {
		surelyReached = append(surelyReached, w.index.Route(exchange, key)...)
	}
	for _, name := range hop.Reaches {
		w.visit(w.index.queues[name], hop.Keys, certain && slices.Contains(surelyReached, name))
	}
	w.stack = w.stack[:len(w.stack)-1]
}

// hasNoTTL reports whether a queue lacks x-message-ttl.
func hasNoTTL(q *Queue) bool {
	_, ttl := q.Number(ArgMessageTTL)
	return !ttl
}

// hop works out where the dead letters of q go. They keep the keys with which they came, unless q sets its own.
func (x *Index) hop(q *Queue, exchange string, keys []string) Hop {
	h := Hop{Queue: q.Name, Exchange: exchange, Exists: x.exchanges[exchange] != nil, Keys: keys}
	if key := q.Text(ArgDeadLetterKey); key != "" {
		h.Keys = []string{key}
	}
	for _, key := range h.Keys {
		reached := x.Route(exchange, key)
		if len(reached) == 0 {
			reached = x.possibleQueues(exchange, key)
		}
		if len(reached) == 0 {
			h.Lost = append(h.Lost, key)
		}
		h.Reaches = append(h.Reaches, reached...)
	}
	slices.Sort(h.Reaches)
	h.Reaches = slices.Compact(h.Reaches)
	switch confirmed, _ := q.AtLeastOnce(); {
	case len(h.Reaches) == 0:
		h.Promise = BlackHole
	case confirmed:
		h.Promise = Confirmed
	default:
		h.Promise = AtMostOnce
	}
	return h
}

// possibleQueues returns the queues that some of the keys behind a wildcard would reach, also through further
// exchanges. The real keys are unknown, so such a key counts as lost only if there is no such queue. For a key without
// wildcards it returns nil.
func (x *Index) possibleQueues(exchange, key string) (queues []string) {
	if !strings.ContainsAny(key, "*#") {
		return nil
	}
	seen := map[string]bool{}
	var follow func(exchange string)
	follow = func(exchange string) {
		if seen[exchange] {
			return
		}
		seen[exchange] = true
		e := x.exchanges[exchange]
		for _, b := range x.from[exchange] {
			switch {
			case routesByKey(e) && !patternsOverlap(b.Key, key): // the binding takes none of the keys
			case b.ToExchange:
				follow(b.Destination)
			case x.queues[b.Destination] != nil:
				queues = append(queues, b.Destination)
			}
		}
	}
	follow(exchange)
	return queues
}

// routesByKey reports whether an exchange routes by the key alone.
func routesByKey(e *Exchange) bool {
	return e != nil && (e.routingType() == "direct" || e.routingType() == "topic")
}

// incomingKeys returns the routing keys with which messages come to a queue. These are its binding keys, or # for an
// exchange that does not route by the key. A queue without bindings is reached only by its own name.
func (x *Index) incomingKeys(q *Queue) (keys []string) {
	for _, b := range x.to[q.Name] {
		if b.Source == "" { // every queue has this binding to the default exchange, so it says nothing about its messages
			continue
		}
		key := b.Key
		if e := x.exchanges[b.Source]; e != nil && !routesByKey(e) {
			key = "#"
		}
		if !slices.Contains(keys, key) {
			keys = append(keys, key)
		}
	}
	if len(keys) == 0 {
		keys = []string{q.Name}
	}
	slices.Sort(keys)
	return keys
}
