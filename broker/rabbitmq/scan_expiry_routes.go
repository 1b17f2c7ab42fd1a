package rabbitmq

import (
	"context"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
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
