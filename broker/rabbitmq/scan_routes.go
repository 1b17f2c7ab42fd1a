package rabbitmq

// To replay a dead letter, Holdfast must know the queue in which it failed. Some dead letters record only an exchange
// and a key, and AMQP does not show bindings. So a caller with the management API can supply lookups. Their answers are
// recorded in [broker.Stored].Native when a queue is read, by a scan or a drain.

import (
	"context"
	"slices"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/message/expiry"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
)

// DeadLetterRoutes returns the queues to which queue dead-letters a message with this key, or none if it
// cannot tell. It is called for each expired message, perhaps concurrently.
type DeadLetterRoutes func(ctx context.Context, queue, key string) []string

// SetDeadLetterRoutes lets scans and drains record where an expiry has led a message, which AMQP does
// not show. A replay uses that to tell a delay queue from the queue of a service. routes must not be
// nil.
func (b *Broker) SetDeadLetterRoutes(routes DeadLetterRoutes) { b.routes.Store(&routes) }

// Lookups answer what AMQP 0.9.1 does not show. Each may be nil. They are called for many messages, perhaps concurrently.
type Lookups struct {
	// BoundQueues returns the queues to which an exchange routes a key, or none if it cannot tell. That finds the queue of
	// a dead letter which only records its route, as Spring's do.
	BoundQueues func(ctx context.Context, exchange, key string) []string

	// HasAMQP10Clients says that any dead letter may have properties of AMQP 1.0, which a copy should keep.
	HasAMQP10Clients func(context.Context) bool
}

// SetLookups sets the lookups that scans and drains use.
func (b *Broker) SetLookups(lookups Lookups) { b.lookups.Store(&lookups) }

// withRoutes records in m the queues to which its original exchange and key lead, and where an expiry has led it. It
// asks for the first only if Holdfast has not parked m, and m's headers do not name its queue for certain.
func (b *Broker) withRoutes(ctx context.Context, m *broker.Stored) *broker.Stored {
	parkedByHoldfast := m.Capture != nil && m.Capture.Reason != ""
	if lookups := b.lookups.Load(); lookups != nil && lookups.BoundQueues != nil && !parkedByHoldfast {
		if claim := dlqformat.Origin(deadLetterOf(m)); (claim.Queue == "" || claim.ByName) && claim.Exchange != "" {
			m.Native = dlqformat.WithBoundQueues(m.Native, lookups.queuesOf(ctx, claim))
		}
	}
	return b.withExpiryRoute(ctx, m)
}

// queuesOf returns the queues that are bound to the claimed route. If a queue that the dead-letter queue's name
// suggests exists but has lost its binding, it returns none: the route then leads only to other services.
func (l *Lookups) queuesOf(ctx context.Context, claim dlqformat.Claim) []string {
	bound := l.BoundQueues(ctx, claim.Exchange, claim.Key)
	// The default exchange leads to a queue exactly if that exists.
	if claim.ByName && !slices.ContainsFunc(bound, claim.InGroup) && len(l.BoundQueues(ctx, "", claim.Queue)) > 0 {
		return nil
	}
	return bound
}

func deadLetterOf(m *broker.Stored) dlqformat.DeadLetter {
	return dlqformat.DeadLetter{
		Queue: m.Queue, Type: m.Message.Type, Headers: m.Message.Headers, Body: m.Message.Body,
		DeadLettered: m.DeadLettered != "", Custom: m.Message.Formats.Custom(),
	}
}

// withExpiryRoute records where the queue in which m has expired sends its dead letters. It skips that if m lies in a
// queue that is named as that queue's dead-letter queue.
func (b *Broker) withExpiryRoute(ctx context.Context, m *broker.Stored) *broker.Stored {
	routes := b.routes.Load()
	deaths, _ := m.Message.Headers[headerDeath].([]any)
	if routes == nil || m.DeadLettered != "expired" || len(deaths) == 0 {
		return m
	}
	latest, _ := deaths[0].(amqp.Table)
	queue, key := headerText(latest[deathQueue]), ""
	if keys, _ := latest[deathRoutingKeys].([]any); len(keys) > 0 {
		key = headerText(keys[0])
	}
	if !queuename.NamedAfter(m.Queue, queue) {
		m.Native = expiry.WithRoute(m.Native, (*routes)(ctx, queue, key))
	}
	return m
}
