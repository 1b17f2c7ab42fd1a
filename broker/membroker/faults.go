package membroker

// This file lets a test inject faults. An "outlet" is an asynchronous publisher for one exchange ([broker.Outlet]). A
// "copy" is a message that Holdfast publishes in place of another: to retry, hold, park or replay it, or as a reply. A
// "settlement" ends a delivery: it stores the copy, if there is one, and then removes or gives back the original.

import (
	"fmt"
	"maps"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
)

// injectedFaults holds the faults that are currently switched on.
type injectedFaults struct {
	stopped        bool                 // see Stop
	refusal        error                // see RefuseClients
	copiesToRefuse int                  // see RefuseCopies
	confirmsToLose int                  // see LoseConfirms
	forbidden      []string             // exchanges that nobody may write to
	blocked        string               // why publishes must wait; empty if they need not
	unblocked      chan struct{}        // closed by Unblock; nil unless blocked
	waiting        []*pendingSettlement // settlements whose copies wait for Unblock
}

// Cut ends this client's connection, like a network failure or a killed process. Its
// sessions end with [broker.ErrUnreachable], and each unsettled delivery counts as a crash.
// The client may open new sessions. Its peers notice nothing.
func (b *Broker) Cut() {
	b.server.lock()
	defer b.server.unlock()
	b.endAll(fmt.Errorf("membroker: cut: %w", broker.ErrUnreachable), countAsCrash)
}

// Stop makes the broker unreachable to all its clients, and ends their sessions as [Broker.Cut] does. The queues keep
// their messages, and the timers of delays and holds keep running.
func (b *Broker) Stop() {
	b.server.lock()
	defer b.server.unlock()
	b.server.faults.stopped = true
	b.server.disconnectAll()
}

// Start makes a stopped broker reachable again.
func (b *Broker) Start() {
	b.server.lock()
	defer b.server.unlock()
	b.server.faults.stopped = false
}

// RefuseClients makes later calls fail with class, such as [broker.ErrCredentials] or [broker.ErrPermission]. A nil
// class ends that. Open sessions are not affected.
func (b *Broker) RefuseClients(class error) {
	b.server.lock()
	defer b.server.unlock()
	b.server.faults.refusal = class
}

// Forbid revokes or restores the permission to publish to exchange through an outlet. While it is revoked, opening an
// outlet fails with [broker.ErrPermission]. So does the next message of an open outlet, which then ends.
func (b *Broker) Forbid(exchange string, forbidden bool) {
	b.server.lock()
	defer b.server.unlock()
	f := &b.server.faults
	f.forbidden = slices.DeleteFunc(f.forbidden, func(name string) bool { return name == exchange })
	if forbidden {
		f.forbidden = append(f.forbidden, exchange)
	}
}

// DeleteExchange deletes an exchange with its bindings, both the exact ones and those with wildcards. An outlet to it
// ends with [broker.ErrMissing] at its next message. [Broker.Bind] creates the exchange again.
func (b *Broker) DeleteExchange(name string) {
	b.server.lock()
	defer b.server.unlock()
	maps.DeleteFunc(b.server.bindings, func(r route, _ []string) bool { return r.exchange == name })
	b.server.patterns = slices.DeleteFunc(b.server.patterns, func(p topicBinding) bool { return p.exchange == name })
}

// RefuseCopies makes the next n copies or outlet messages fail with [broker.ErrRefused].
func (b *Broker) RefuseCopies(n int) {
	b.server.lock()
	defer b.server.unlock()
	b.server.faults.copiesToRefuse = n
}

// LoseConfirms stores the next n copies or outlet messages, but reports [broker.ErrUnknown]
// for them and ends their session or outlet.
func (b *Broker) LoseConfirms(n int) {
	b.server.lock()
	defer b.server.unlock()
	b.server.faults.confirmsToLose = n
}

// Block makes all publishes wait, as RabbitMQ does during a memory alarm. It reports reason, which must not be empty,
// to consumers and outlets.
func (b *Broker) Block(reason string) {
	b.server.lock()
	defer b.server.unlock()
	if b.server.faults.blocked != "" {
		return
	}
	b.server.faults.blocked = reason
	b.server.faults.unblocked = make(chan struct{})
	b.server.notifyAll(broker.NoticeBlocked, reason)
}

// Unblock ends a [Broker.Block], and carries out the publishes and settlements that have waited.
func (b *Broker) Unblock() {
	b.server.lock()
	defer b.server.unlock()
	if b.server.faults.blocked == "" {
		return
	}
	close(b.server.faults.unblocked)
	b.server.faults.blocked = ""
	b.server.faults.unblocked = nil
	b.server.notifyAll(broker.NoticeUnblocked, "")
	b.server.resumeWaiting()                           // the settlements
	for _, o := range slices.Clone(b.server.outlets) { // a clone, because an outlet that ends leaves the list
		o.resume()
	}
}

// DeleteQueue deletes a queue with its messages. Its consumers get [broker.ErrDetached]. If it is one of the queues for
// failed messages ([ParkedQueue], [HoldQueue], or a [rungQueue], which serves one retry delay), copies for it fail with
// [broker.ErrUnrouted] until a new session declares it again. An unknown name is ignored.
func (b *Broker) DeleteQueue(name string) {
	b.server.lock()
	defer b.server.unlock()
	q := b.server.queues[name]
	delete(b.server.queues, name)
	q.wake() // so that a waiting Drain notices; q may be nil
	for _, s := range b.server.sessionsOf(func(s *session) bool { return s.queue == q }) {
		s.end(fmt.Errorf("membroker: queue %q was deleted: %w", name, broker.ErrDetached), countAsCrash)
	}
}

// DropConsumers makes the broker forget the consumers of a queue, without notifying them. They stay connected but get
// no messages, which only [broker.Session].Probe can detect.
func (b *Broker) DropConsumers(queue string) {
	b.server.lock()
	defer b.server.unlock()
	if q := b.server.queues[queue]; q != nil {
		q.consumers = nil
	}
}

func (s *server) disconnectAll() {
	reason := fmt.Errorf("membroker: stopped: %w", broker.ErrUnreachable)
	for _, session := range s.sessionsOf(func(*session) bool { return true }) {
		session.end(reason, countAsCrash)
	}
	for _, scan := range s.scans {
		scan.end(reason)
	}
	for _, o := range slices.Clone(s.outlets) { // a clone, because end takes o out of the list
		o.end(reason)
	}
}

func (s *server) notifyAll(kind broker.NoticeKind, text string) {
	for _, session := range s.sessions {
		session.notify(kind, text)
	}
	for _, o := range s.outlets {
		o.sendNotice(kind, text)
	}
}
