package rabbitmq

import (
	"context"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/expiry"
	"github.com/holdfast-mq/holdfast/internal/queuename"
)

// DeadLetterRoutes returns the queues to which queue dead-letters a message with this key, or none if it
// cannot tell. It is called for each expired message, perhaps concurrently.
type DeadLetterRoutes func(ctx context.Context, queue, key string) []string

// SetDeadLetterRoutes lets scans and drains record where an expiry has led a message, which AMQP does
// not show. A replay uses that to tell a delay queue from the queue of a service. routes must not be
// nil.
func (b *Broker) SetDeadLetterRoutes(routes DeadLetterRoutes) { b.routes.Store(&routes) }

// Bindings returns the queues to which an exchange routes a key, or none if it cannot tell. It may be called concurrently.
type Bindings func(ctx context.Context, exchange, key string) []string

// SetBindings lets scans and drains find the queue of a dead letter that only records its exchange and key, as
// Spring's do. bindings must not be nil.
func (b *Broker) SetBindings(bindings Bindings) { b.bindings.Store(&bindings) }

// withRoutes records where the routes lead that m names.
func (b *Broker) withRoutes(ctx context.Context, m *broker.Stored) *broker.Stored {
	if bindings := b.bindings.Load(); bindings != nil && (m.Capture == nil || m.Capture.Reason == "") {
		if c := dlqformat.Origin(letterOf(m)); c.Queue == "" && c.Exchange != "" {
			m.Native = dlqformat.WithBoundQueues(m.Native, (*bindings)(ctx, c.Exchange, c.Key))
		}
	}
	return b.withExpiryRoute(ctx, m)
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
