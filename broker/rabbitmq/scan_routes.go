package rabbitmq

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

// SetLookups gives them to scans and drains.
func (b *Broker) SetLookups(lookups Lookups) { b.lookups.Store(&lookups) }

// withRoutes records where the routes lead that m names.
func (b *Broker) withRoutes(ctx context.Context, m *broker.Stored) *broker.Stored {
	if lookups := b.lookups.Load(); lookups != nil && lookups.BoundQueues != nil && (m.Capture == nil || m.Capture.Reason == "") {
		if c := dlqformat.Origin(letterOf(m)); (c.Queue == "" || c.ByName) && c.Exchange != "" {
			m.Native = dlqformat.WithBoundQueues(m.Native, lookups.queuesOf(ctx, c))
		}
	}
	return b.withExpiryRoute(ctx, m)
}

// queuesOf returns none if the claimed queue exists and has lost its binding: the route then leads only to other services.
func (l *Lookups) queuesOf(ctx context.Context, c dlqformat.Claim) []string {
	bound := l.BoundQueues(ctx, c.Exchange, c.Key)
	if c.ByName && !slices.ContainsFunc(bound, c.InGroup) && len(l.BoundQueues(ctx, "", c.Queue)) > 0 {
		return nil
	}
	return bound
}

func letterOf(m *broker.Stored) dlqformat.DeadLetter {
	return dlqformat.DeadLetter{Queue: m.Queue, Type: m.Message.Type, Headers: m.Message.Headers, Body: m.Message.Body, DeadLettered: m.DeadLettered != ""}
}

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
