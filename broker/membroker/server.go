package membroker

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"sync"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

// server is the state that peers share: the queues and the injected faults. One lock guards
// all of it, sessions and deliveries included.
type server struct {
	caps broker.Capabilities
	id   string // a store may outlive this server, and must not confuse its messages with those of the next

	mu       sync.Mutex
	deferred []func() // to make once the lock is free
	queues   map[string]*queue
	bindings map[route][]string
	patterns []topicBinding
	sessions []*session // the live ones, oldest first
	scans    []*scanRun
	outlets  []*outlet // the live ones
	watchers map[string]func(broker.News)
	drained  map[string]bool
	seq      uint64
	faults   injectedFaults
}

type route struct{ exchange, key string }

func newServer(caps broker.Capabilities) *server {
	s := &server{
		caps: caps, id: rand.Text()[:8], drained: map[string]bool{},
		queues: map[string]*queue{}, bindings: map[route][]string{}, watchers: map[string]func(broker.News){},
	}
	s.declare(Unrouted)
	return s
}

func (s *server) lock() { s.mu.Lock() }

// unlock frees the lock and then makes the calls that were put off: a callback
// of the caller's may call back, so none is made under the lock.
func (s *server) unlock() {
	calls := s.deferred
	s.deferred = nil
	s.mu.Unlock()
	for _, call := range calls {
		call()
	}
}

// afterUnlock puts a call off until the lock is free.
func (s *server) afterUnlock(call func()) { s.deferred = append(s.deferred, call) }

func (s *server) declare(name string) *queue {
	if q := s.queues[name]; q != nil {
		return q
	}
	q := &queue{name: name, unacked: map[*entry]struct{}{}}
	s.queues[name] = q
	return q
}

// push stores e as the last of q and hands it on if somebody can take it.
func (s *server) push(q *queue, e *entry) {
	s.seq++
	e.seq = s.seq
	q.ready = append(q.ready, e)
	if e.returnTo != "" {
		s.startWait(q, e)
	}
	q.dispatch()
}

// hasExchange reports whether anything is bound to a named exchange. The one
// without a name is always there.
func (s *server) hasExchange(name string) bool {
	for r := range s.bindings {
		if r.exchange == name {
			return true
		}
	}
	return name == ""
}

// targets are the queues that a publish reaches; the exchange without a name
// leads to the queue that the key names, as in AMQP.
func (s *server) targets(t broker.Target) []*queue {
	names := s.boundQueues(route{t.Exchange, t.Key})
	switch {
	case t.Queue != "":
		names = []string{t.Queue}
	case t.Exchange == "":
		names = []string{t.Key}
	}
	var queues []*queue
	for _, name := range names {
		if q := s.queues[name]; q != nil {
			queues = append(queues, q)
		}
	}
	return queues
}

// publish stores c wherever t leads.
func (s *server) publish(c *entry, t broker.Target) error {
	queues := s.targets(t)
	if len(queues) == 0 {
		return fmt.Errorf("membroker: publish to %q: %w", cmp.Or(t.Queue, t.Exchange, t.Key), optional.ErrNoSubscriber)
	}
	for _, q := range queues {
		s.push(q, c.clone())
	}
	return nil
}

// store publishes a copy of a message that is in a queue, as the faults let
// it. After broker.ErrUnknown the copy is stored all the same: the harder of
// the two cases, since it makes a duplicate.
func (s *server) store(c *entry, t broker.Target) error {
	if s.faults.copiesToRefuse > 0 {
		s.faults.copiesToRefuse--
		return fmt.Errorf("membroker: told to refuse copies: %w", broker.ErrRefused)
	}
	err := s.publish(c, t)
	if err == nil && s.faults.confirmsToLose > 0 {
		s.faults.confirmsToLose--
		return fmt.Errorf("membroker: the confirm was lost: %w", broker.ErrUnknown)
	}
	return err
}
