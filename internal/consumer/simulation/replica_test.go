package simulation

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/brake"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

const (
	never seconds = 1e7

	rolloutStep = 10 // seconds between two replicas
	startTime   = 3 * time.Second
)

// superviseReplica starts a new process after each deploy, restart or crash.
func (r *run) superviseReplica(ctx context.Context, replica int) {
	for ctx.Err() == nil {
		client := r.broker.Peer()
		consumer, err := holdfast.NewConsumer(r.wrap(client), r.config(replica))
		if err != nil {
			r.t.Error(err)
			return
		}
		process, stop := context.WithCancel(ctx)
		r.running.Go(func() { _ = consumer.Run(process) }) // a stop may cut off a call that hangs
		at, crashes := r.nextEnd(replica)
		if wait.Sleep(ctx, durationOf(at-r.now())) && crashes {
			client.Cut()
		}
		stop()
		time.Sleep(startTime)
	}
}

// nextEnd counts a bad deploy twice, because its fix is a deploy too.
func (r *run) nextEnd(replica int) (next seconds, crashes bool) {
	next = never
	for _, f := range r.Faults {
		if f.Kind != badDeploy && f.Kind != restart && (f.Kind != crash || replica > 0) {
			continue
		}
		for _, at := range []seconds{f.At, f.end()} {
			at += rolloutStep * float64(replica)
			if at > r.now() && at < next {
				next = at
				crashes = f.Kind == crash
			}
		}
	}
	return next, crashes
}

func (r *run) config(replica int) holdfast.ConsumerConfig {
	cfg := holdfast.ConsumerConfig{Queue: queue, Concurrency: r.Handlers, Policy: r.policy()}
	cfg.Observer = holdfast.ObserverFunc(func(e holdfast.Event) { r.observe(replica, e) })
	cfg.Sidecar.BrakeIsDefault = r.Sidecar && !r.Brake
	if r.Brake {
		cfg.Brake = brake.Config{Share: 0.5, Probe: time.Minute}
	}
	if r.Keys {
		cfg.OrderBy = func(m *holdfast.Message) string { return m.Type }
	}
	if r.Check != noCheck {
		cfg.HealthCheck = r.healthCheck(replica, func(f fault) bool { return r.Check == truthfulCheck || !f.Second })
	}
	if r.Batch == 0 {
		cfg.Handler = func(ctx context.Context, m *holdfast.Message) error { return r.serve(ctx, replica, r.find(m.ID)) }
		return cfg
	}
	cfg.Batch = holdfast.BatchConfig{Size: r.Batch, Handler: func(ctx context.Context, batch []*holdfast.Message) error {
		var all []*message
		for _, m := range batch {
			all = append(all, r.find(m.ID))
		}
		return r.serve(ctx, replica, all...)
	}}
	return cfg
}

func (w world) policy() holdfast.Policy {
	p := holdfast.Policy{Timeout: durationOf(w.Timeout), HoldExhausted: w.Holds}
	if w.Sidecar {
		p.Timeout = time.Minute
	}
	for _, delay := range w.Backoff {
		p.Ladder = append(p.Ladder, durationOf(delay))
	}
	return p
}

// observe only takes times. The judge asks the broker where each message is.
func (r *run) observe(replica int, e holdfast.Event) {
	if *trace {
		r.t.Logf("%7.1f replica %d %s id=%s attempt=%d lap=%d wait=%v %s %s %v", r.now(), replica, e.Kind, e.MessageID, e.Attempt, e.Lap, e.Wait, e.Reason, e.Condition, e.Err)
	}
	if e.Kind != holdfast.EventParked && e.Kind != holdfast.EventHeld {
		return
	}
	m := r.find(e.MessageID)
	r.mu.Lock()
	defer r.mu.Unlock()
	if m.seen == 0 {
		m.seen = r.now()
	}
	if e.Kind == holdfast.EventParked {
		m.parked = r.now()
	}
}

func (r *run) wrap(client *membroker.Broker) broker.Broker {
	if r.Broker == groupBroker {
		return &group{client, r}
	}
	return client
}

// groupProgress is what the members of a group can see of each other.
type groupProgress struct{ members, taken, done int }

// group has members, but no partitions: they share one queue.
type group struct {
	*membroker.Broker
	run *run
}

func (g *group) Open(ctx context.Context, sub broker.Subscription) (broker.Session, error) {
	session, err := g.Broker.Open(ctx, sub)
	return &member{Session: session, run: g.run}, err
}

type member struct {
	broker.Session
	run    *run
	joined int // 0 or 1
}

func (m *member) setJoined(joined int) {
	m.run.mu.Lock()
	defer m.run.mu.Unlock()
	m.run.group.members += joined - m.joined
	m.joined = joined
}

func (m *member) Consume(ctx context.Context, prefetch int) error {
	m.setJoined(1)
	return m.Session.Consume(ctx, prefetch)
}

func (m *member) Close(ctx context.Context) error {
	m.setJoined(0)
	return m.Session.Close(ctx)
}

func (m *member) Joined() bool {
	m.run.mu.Lock()
	defer m.run.mu.Unlock()
	return m.joined == 1
}

func (m *member) Peers(context.Context) (optional.Peers, error) {
	m.run.mu.Lock()
	defer m.run.mu.Unlock()
	all := m.run.group
	return optional.Peers{Members: all.members - m.joined, Progress: int64(all.done), Taken: int64(all.taken)}, nil
}
