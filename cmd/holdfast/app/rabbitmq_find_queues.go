package app

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/driver/management"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
	"github.com/holdfast-mq/holdfast/internal/rules/policies"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/topology"
)

// ListRabbitMQ describes the queues of one virtual host for a [queues.Catalog]: which of them hold failed messages,
// whose those are, and how many. Work queues are in the result too, without a role. If a stream seems to have dead
// letters, it returns the other queues together with an error.
//
// It reads the lists of the management API ([ManagementURL]), and makes no request for a single queue. It fails if the
// API belongs to another cluster than the driver b does. b may be nil.
func ListRabbitMQ(ctx context.Context, b Broker, managementURL, vhost, namespace string) ([]queues.FailureQueue, error) {
	cfg := GatherConfig{Management: managementURL, VHost: vhost, Broker: Config{Namespace: namespace}}.withDefaults()
	facts := &doctor.Facts{}
	probe := cfg.rabbitMQProbe()
	fill, err := probe.run(ctx)
	if err != nil {
		return nil, &MissedError{probe: probe, err: err}
	}
	fill(facts)
	if err := checkSameCluster(facts.RabbitMQ, clusterNameOf(ctx, b)); err != nil {
		return nil, err
	}
	facts.Names.Namespaces = withOtherServicesNamespaces(facts.RabbitMQ, cfg.Broker.Namespace)
	list := newRabbitMQList(facts, vhost)
	var found []queues.FailureQueue
	for i := range facts.RabbitMQ.Queues {
		q := &facts.RabbitMQ.Queues[i]
		if isOrdinaryQueue(q) {
			found = append(found, list.describe(q))
		} else if q.Type == "stream" && seemsToGetDeadLetters(facts, q) {
			err = errors.Join(err, fmt.Errorf("%s is a stream, which Holdfast does not read", q.Name))
		}
	}
	if t := doctor.Topologies(facts.RabbitMQ)[vhost]; t != nil {
		markArchives(topology.NewIndex(t), found)
	}
	return found, err
}

// seemsToGetDeadLetters goes by q's name, such as orders.dlq, and by the routes that lead to it.
func seemsToGetDeadLetters(facts *doctor.Facts, q *management.Queue) bool {
	return queuename.Unmistakable(q.Name) || len(facts.DeadLetterSources(q.VHost, q.Name)) > 0
}

// rabbitMQList translates the doctor's view of the queues into the catalog's. The doctor already infers each queue's
// role from the topology, and reusing that keeps the two from disagreeing.
type rabbitMQList struct {
	facts      *doctor.Facts
	exists     map[string]bool
	consumed   map[string]bool   // dead-letter queues that have a consumer
	namespaces map[string]string // for each queue that is bound to the exchange of a Holdfast namespace, that namespace
	delays     map[string]doctor.DelayQueue

	// These are upper bounds for the unacknowledged messages: see unackedByQueue.
	unacked      map[string]int64
	unackedOfAny int64
}

func newRabbitMQList(facts *doctor.Facts, vhost string) *rabbitMQList {
	list := &rabbitMQList{facts: facts, consumed: facts.ConsumedDeadLetters(vhost), exists: map[string]bool{}, delays: facts.DelayQueues(vhost)}
	list.unacked, list.unackedOfAny = unackedByQueue(facts.RabbitMQ)
	for i := range facts.RabbitMQ.Queues {
		list.exists[facts.RabbitMQ.Queues[i].Name] = true
	}
	list.namespaces = map[string]string{}
	for _, b := range facts.RabbitMQ.Bindings {
		if !b.ToExchange && slices.Contains(facts.Names.Namespaces, b.Source) {
			list.namespaces[b.Destination] = b.Source
		}
	}
	return list
}

// holdfastQueueRoles translates the roles of the queues that Holdfast declares. A rung is one of its delay queues, and
// strays are copies that no binding could route.
var holdfastQueueRoles = map[doctor.Role]queues.Role{
	doctor.RoleParked: queues.RoleParked, doctor.RoleStrays: queues.RoleStrays, doctor.RoleHold: queues.RoleHold, doctor.RoleRung: queues.RoleRetry,
}

// describe returns the catalog's entry for q.
func (l *rabbitMQList) describe(q *management.Queue) queues.FailureQueue {
	// q.DeadLetter counts the messages that q has dead-lettered, and that have not reached their next queue.
	out := queues.FailureQueue{
		Name: q.Name, Role: holdfastQueueRoles[l.facts.RoleOf(q)], Messages: int(q.Messages), Unacked: int(q.Unacked), Counted: true,
		Delayed: int(q.Delayed), Overdue: int(q.DeadLetter), Full: policies.IsFull(q),
		KeepsOrder: q.Unacked > 0 && l.facts.RabbitMQ.KeepsOrder(q),
	}
	// The channels' counts of unacknowledged messages are fresher than the queue's, but only usable if all channels are
	// listed. To a user without the tag monitoring, RabbitMQ lists no nodes, and only that user's own channels.
	mayHideConsumers := len(l.facts.RabbitMQ.Nodes) == 0 && q.Consumers > 0 && l.facts.RoleOf(q) == doctor.RoleSource
	if l.facts.RabbitMQ.ListsClients() && !mayHideConsumers {
		out.Unacked = int(min(q.Unacked, l.unacked[q.Name]+l.unackedOfAny))
	}
	if out.Role == "" {
		l.describeForeign(q, &out)
	} else {
		out.Evidence = queues.EvidenceOurs
		out.Sources = l.workQueueOfHoldfastQueue(q, out.Role)
		out.Namespace = l.namespaces[q.Name]
	}
	if out.Role != queues.RoleRetry {
		out.Removals = policies.Removals(q)
	}
	return out
}

// workQueueOfHoldfastQueue returns the work queue to which one of Holdfast's own queues belongs, or nil. A parked or
// hold queue is named after it. A delay queue has it as its dead-letter routing key or, if retries keep their own key,
// at the end of its dead-letter exchange's name.
func (l *rabbitMQList) workQueueOfHoldfastQueue(q *management.Queue, role queues.Role) []string {
	source, known := topology.SourceOf(q.Name)
	if role == queues.RoleRetry {
		source, known = q.Arguments.Text(topology.ArgDeadLetterKey)
		if !known {
			exchange, _ := q.Arguments.Text(topology.ArgDeadLetterExchange)
			infix := topology.Namespace("").KeyedReturn("") // between the namespace and the source
			_, source, known = strings.Cut(exchange, infix)
		}
	}
	if !known {
		return nil
	}
	return []string{source}
}

// describeForeign fills in out for a queue that Holdfast has not declared.
func (l *rabbitMQList) describeForeign(q *management.Queue, out *queues.FailureQueue) {
	// signOfService tells people why a service seems to use q, or is empty.
	signOfService, getsDeadLetters := l.facts.LiveOrDead(q.VHost, q.Name)
	namedForFailures := queuename.ForFailures(q.Name)
	out.Sources = l.facts.DeadLetterSources(q.VHost, q.Name)
	// Conventional means that nobody would give this name to a work queue, as with orders.dlq.
	out.Conventional = queuename.Conventional(q.Name, func(owner string) bool { return l.exists[owner] })
	switch {
	case namedForFailures && len(out.Sources) == 0:
		out.Evidence = queues.EvidenceName
	case namedForFailures, getsDeadLetters, l.consumed[q.Name]:
		out.Evidence = queues.EvidenceRoute
	}
	out.Role = l.foreignRole(q, out)
	if out.Role == "" {
		addDelayQueue(l.delays[q.Name], out) // this may give it a role
	}
	out.Forwards = l.facts.RoleOf(q) == doctor.RoleWaiting // its messages expire into another queue
	if out.Role == "" {                                    // it holds no failures, so it is a work queue, unless nothing shows a service
		out.Live = signOfService
		_, hasDeadLetterExchange := q.InForce().DeadLetter()
		showsService := q.Consumers != 0 || hasDeadLetterExchange || l.exists[q.Name+".parked"]
		out.Unexplained = q.Ready > 0 && !showsService && !l.isInNamespace(q.Name)
	} else {
		out.InUse = signOfService // it holds failures, but somebody else may be working on them
	}
}

func (l *rabbitMQList) isInNamespace(queue string) bool {
	return slices.ContainsFunc(l.facts.Names.Namespaces, func(namespace string) bool { return strings.HasPrefix(queue, namespace+".") })
}

// foreignRole returns the role of a queue that Holdfast has not declared, or "" for a work queue. In the doctor's
// terms, a "waiting" queue is one whose messages expire into another queue.
func (l *rabbitMQList) foreignRole(q *management.Queue, known *queues.FailureQueue) queues.Role {
	switch role := l.facts.RoleOf(q); {
	case role == doctor.RoleDead:
		return queues.RoleDead
	case role == doctor.RoleWaiting && known.Conventional: // such as orders.dlq with a TTL
		return queues.RoleDead
	case role == doctor.RoleWaiting && len(known.Sources) > 0: // it delays another queue's dead letters
		return queues.RoleRetry
	case (l.consumed[q.Name] || known.Conventional) && q.Ready+q.Unacked > 0:
		// The doctor takes a dead-letter queue with a consumer for a work queue. While that consumer keeps up, nothing
		// waits there, so the queue counts only if it has messages. Unacknowledged ones count too, because a client
		// that has given them back stays in the statistics for some seconds.
		return queues.RoleDead
	}
	return ""
}

// unackedByQueue returns upper bounds for the unacknowledged messages of each queue, from the counts of the channels. A
// queue's own count stays stale for some seconds after its client has gone, as after a replay, while a channel's count
// disappears with the client.
//
// A channel's count goes into byQueue for each queue that it consumes. A channel without a consumer may hold messages
// of any queue, so its count goes into ofAny.
func unackedByQueue(s *management.Snapshot) (byQueue map[string]int64, ofAny int64) {
	queuesOfChannel := map[string][]string{}
	for _, c := range s.Consumers {
		queuesOfChannel[c.Channel] = append(queuesOfChannel[c.Channel], c.Queue)
	}
	byQueue = map[string]int64{}
	for i := range s.Channels {
		c := &s.Channels[i]
		if len(queuesOfChannel[c.Name]) == 0 {
			ofAny += c.Unacked
		}
		for _, q := range queuesOfChannel[c.Name] {
			byQueue[q] += c.Unacked
		}
	}
	return byQueue, ofAny
}

// Some sites bind a second queue to a dead-letter exchange, as an archive: it gets a copy of each dead letter. Holdfast
// must not count those copies as further failures, or empty the archive in a replay. This section finds such queues
// from the bindings.

// markArchives fills two fields of each queue, by source. Twins are the other queues that get some of the same dead
// letters. CopiesOf is set where the bindings prove that the queue is an archive, and names the queue with the
// originals.
func markArchives(index *topology.Index, all []queues.FailureQueue) {
	for i := range all {
		q := &all[i]
		for _, source := range q.Sources {
			if twins := twinsOf(index, source, q.Name); len(twins) > 0 {
				if q.Twins == nil {
					q.Twins = map[string][]string{}
				}
				q.Twins[source] = twins
			}
			if original := originalQueue(index, source, q.Name); original != "" {
				if q.CopiesOf == nil {
					q.CopiesOf = map[string]string{}
				}
				q.CopiesOf[source] = original
			}
		}
	}
}

// twinsOf returns the queues that get a dead letter of source together with queue. It routes the key of each binding of
// the dead-letter exchange. A topic pattern is routed as if it were a key, in place of all the keys that match it.
func twinsOf(index *topology.Index, source, queue string) (twins []string) {
	sourceQueue := index.Queue(source)
	if sourceQueue == nil {
		return nil
	}
	exchange, has := sourceQueue.DeadLetter()
	if !has {
		return nil
	}
	bindings := index.From(exchange)
	if sourceQueue.Text(topology.ArgDeadLetterKey) != "" { // all dead letters get that key, so one try is enough
		bindings = bindings[:min(len(bindings), 1)]
	}
	tried := map[string]bool{}
	for _, b := range bindings {
		if tried[b.Key] {
			continue
		}
		tried[b.Key] = true
		if reached := deadLetterDestinations(index, source, b.Key); slices.Contains(reached, queue) {
			twins = append(twins, reached...)
		}
	}
	slices.Sort(twins)
	return slices.DeleteFunc(slices.Compact(twins), func(name string) bool { return name == queue })
}

// originalQueue returns the dead-letter queue that is named after source, such as orders.dlq, if it certainly gets
// every dead letter of source that reaches archive. Otherwise it returns "".
func originalQueue(index *topology.Index, source, archive string) (original string) {
	keys := keysThatReach(index, source, archive)
	for i, key := range keys {
		reached := deadLetterDestinations(index, source, key)
		if !slices.Contains(reached, archive) { // as for a parked queue, which has a source but gets no dead letters
			return ""
		}
		// Keep the names such as orders.dlq, but not those that suggest an archive.
		candidates := slices.DeleteFunc(reached, func(name string) bool {
			return !queuename.NamedAfter(name, source) || queues.NamedAsArchive(name, source)
		})
		if len(candidates) != 1 || candidates[0] == archive {
			return ""
		}
		if i > 0 && candidates[0] != original { // all keys must lead to the same original
			return ""
		}
		original = candidates[0]
	}
	return original
}

// keysThatReach returns routing keys that together cover all dead letters of source that may reach queue, or nil if the
// bindings do not tell. They do not on a topic exchange, unless source sets a fixed key: a test with the text of a
// pattern proves nothing about all the keys that it matches.
func keysThatReach(index *topology.Index, source, queue string) (keys []string) {
	sourceQueue := index.Queue(source)
	if sourceQueue == nil {
		return nil
	}
	exchangeName, has := sourceQueue.DeadLetter()
	exchange := index.Exchange(exchangeName)
	if !has || exchange == nil {
		return nil
	}
	isPredictable := slices.Contains([]string{"fanout", "direct", "topic"}, exchange.Type) && leadsOnlyToQueues(index, exchangeName)
	switch {
	case !isPredictable:
		return nil
	case exchange.Type == "fanout", sourceQueue.Text(topology.ArgDeadLetterKey) != "":
		return []string{""} // the message's own key does not matter, so any key will do
	case exchange.Type != "direct": // a topic exchange
		return nil
	}
	for _, b := range index.To(queue) {
		if b.Source == exchangeName {
			keys = append(keys, b.Key)
		}
	}
	return keys
}

func leadsOnlyToQueues(index *topology.Index, exchange string) bool {
	return !slices.ContainsFunc(index.From(exchange), func(b *topology.Binding) bool { return b.ToExchange })
}
