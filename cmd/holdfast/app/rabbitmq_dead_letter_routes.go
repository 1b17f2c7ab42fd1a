package app

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker/rabbitmq"
	"github.com/holdfast-mq/holdfast/internal/driver/management"
	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
	"github.com/holdfast-mq/holdfast/internal/rules/requeues"
	"github.com/holdfast-mq/holdfast/topology"
)

// routesTimeout bounds a request to the management API, and routesCacheTTL is how long its answer is reused.
const routesTimeout, routesCacheTTL = 10 * time.Second, time.Minute

// SetManagementLookups lets a RabbitMQ driver ask the management API for what AMQP does not tell: where a queue's
// expired messages go, which queues are bound to an exchange, and whether AMQP 1.0 clients are connected. The driver
// asks only once a message needs the answer. For any other broker, or without a usable URL, the function does nothing.
func SetManagementLookups(b Broker, managementURL, vhost string) {
	driver, isRabbitMQ := b.(*rabbitmq.Broker)
	if client, err := management.New(management.Config{URL: managementURL, VHost: vhost}); isRabbitMQ && err == nil {
		routes := &deadLetterRoutes{client: client, vhost: vhost, index: topology.NewIndex(&topology.Topology{})}
		driver.SetDeadLetterRoutes(routes.destinations)
		clients := &amqp10Clients{client: client, vhost: vhost}
		driver.SetLookups(rabbitmq.Lookups{BoundQueues: routes.boundQueues, HasAMQP10Clients: clients.everSeen})
	}
}

// deadLetterRoutes says where RabbitMQ routes the dead letters of one virtual host. It reads the topology from the
// management API when that is first needed, and caches it for routesCacheTTL.
type deadLetterRoutes struct {
	client *management.Client
	vhost  string

	mu     sync.Mutex
	index  *topology.Index
	delays map[string]doctor.DelayQueue // by name
	readAt time.Time
}

func (r *deadLetterRoutes) destinations(ctx context.Context, queue, key string) []string {
	return deadLetterDestinations(r.current(ctx), queue, key)
}

func (r *deadLetterRoutes) boundQueues(ctx context.Context, exchange, key string) []string {
	return r.current(ctx).Route(exchange, key)
}

// current returns the topology, and first reads it again if it is too old.
func (r *deadLetterRoutes) current(ctx context.Context) *topology.Index {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.readAt) > routesCacheTTL {
		r.refresh(ctx)
		r.readAt = time.Now()
	}
	return r.index
}

// deadLetterDestinations returns the queues that get a message with this routing key when queue dead-letters it.
func deadLetterDestinations(index *topology.Index, queue, key string) []string {
	if q := index.Queue(queue); q != nil {
		if exchange, has := q.DeadLetter(); has {
			return index.Route(exchange, cmp.Or(q.Text(topology.ArgDeadLetterKey), key))
		}
	}
	return nil
}

// refresh reads the topology, and keeps the old one if that fails. Routes are only an aid: without them, a replay finds
// a message's queue by the names of the queues, or asks the user.
func (r *deadLetterRoutes) refresh(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, routesTimeout)
	defer cancel()
	if s, err := r.client.Snapshot(ctx); err == nil {
		if t := doctor.Topologies(s)[r.vhost]; t != nil {
			r.index = topology.NewIndex(t)
			r.delays = (&doctor.Facts{RabbitMQ: s}).DelayQueues(r.vhost)
		}
	}
}

// serviceRetryTime returns how long a service without Holdfast takes over its own retries: the broker's delayed retries
// of source, plus the TTLs of the delay queues that lead back to it. Such a service reports no success, so a replay
// waits to see whether its messages fail again, and that wait must outlast these retries. The result is 0 while no
// message waits for such a retry: see [queues.Rules].OwnRetries.
func (r *deadLetterRoutes) serviceRetryTime(ctx context.Context, source *management.Queue) (total time.Duration) {
	total = requeues.DelayedRetryOf(source.InForce()).Total()
	anyWaiting := source.Delayed > 0
	for name, delay := range r.currentDelays(ctx) {
		if delay.Source != source.Name || !delay.HasRetries() {
			continue
		}
		total += delay.TTL
		if !anyWaiting {
			q := management.Queue{VHost: r.vhost, Name: name}
			err := r.client.Queue(ctx, &q)
			anyWaiting = err != nil || q.Messages > 0 // a queue that cannot be counted may have messages
		}
	}
	if !anyWaiting {
		return 0
	}
	return total
}

func (r *deadLetterRoutes) currentDelays(ctx context.Context) map[string]doctor.DelayQueue {
	r.current(ctx) // refreshes r.delays if they are too old
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.delays
}

// protocolsTimeout is short, because every scan of dead letters waits for the answer.
const protocolsTimeout = 2 * time.Second

// amqp10Clients asks the management API whether any client uses AMQP 1.0. If so, dead letters may have properties that
// AMQP 0.9.1 does not show, such as the subject, and the driver takes extra steps so that a replay keeps them.
type amqp10Clients struct {
	client *management.Client
	vhost  string

	mu     sync.Mutex
	found  bool
	readAt time.Time
}

// everSeen reports whether the API has ever listed such a client in an answer. It stays true, because dead letters
// outlast their clients.
func (c *amqp10Clients) everSeen(ctx context.Context) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.found && time.Since(c.readAt) > routesCacheTTL {
		ctx, cancel := context.WithTimeout(ctx, protocolsTimeout)
		defer cancel()
		protocols, _ := c.client.Protocols(ctx, c.vhost) // after an error, the driver judges by the messages alone
		c.found = slices.ContainsFunc(protocols, func(p string) bool { return strings.Contains(p, "AMQP 1") })
		c.readAt = time.Now()
	}
	return c.found
}
