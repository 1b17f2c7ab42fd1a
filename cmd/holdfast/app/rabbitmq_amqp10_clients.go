package app

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/internal/driver/management"
)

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
