// Package subscribers checks, for producers and relays, that somebody will get their messages.
//
// Several brokers confirm a message that nobody subscribes to, and drop it. Only a lookup shows that. But lookups have
// small quotas, and need a permission that publishers often lack. So the check must not cost a lookup for each message,
// nor fail a good message when the lookup fails.
//
// That leniency is only for new messages. A copy whose original is then removed, as in a retry, a park or a replay,
// needs a lookup that has succeeded. Drivers make that check themselves.
package subscribers

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

const (
	// interval is how long an answer stands, and so the time between the lookups of a busy publisher.
	interval = time.Second

	// PauseAfterFailure is how long messages go on without a lookup after one has failed. It leaves a spent quota to
	// those who cannot do without it.
	PauseAfterFailure = 10 * time.Second

	// refusalBurst is how many lookups may come early to confirm a refusal. A program that has just created the missing
	// subscription expects its next message to pass.
	refusalBurst = 5

	// maxDestinations bounds the cache, because each message may have a subject of its own.
	maxDestinations = 4096
)

// IsOperatorCopy reports whether an operator has replayed, edited or imported m. Such a message may be the only one
// that is left, so a [Cache] must not vouch for it. A producer removes these headers from what it forwards.
func IsOperatorCopy(m *broker.Message) bool {
	marked := func(name string) bool { return m.Headers[name] != nil }
	return slices.ContainsFunc([]string{broker.HeaderImported, broker.HeaderEdited, broker.HeaderReplayID}, marked)
}

// Lookup asks the broker about one destination, within a timeout of its own. It returns nil if somebody subscribes,
// [optional.ErrNoSubscriber] if nobody does, and another [broker.ErrUnrouted] if there is no such destination. Any
// other error means that it could not find out.
type Lookup func(context.Context) error

// Cache shares and remembers lookups. Its zero value is ready, and safe for concurrent use.
type Cache struct {
	mu           sync.Mutex
	destinations map[string]*destination
}

// destination is what the lookups of one destination have shown.
type destination struct {
	refusal    error         // nil if messages may go
	nobody     error         // the last definite answer, if that was "nobody subscribes"
	expires    time.Time     // when the next lookup is due
	spentUntil time.Time     // each lookup adds an interval, which limits the early ones to refusalBurst
	running    chan struct{} // closed when the current lookup ends; nil if there is none
}

// Check returns a [broker.ErrUnrouted] if a message for the named destination must be refused, and otherwise nil. Call
// it before publishing, so that a refused message is never stored.
//
// It waits for a lookup for at most half of the time that ctx has left, and then goes by the earlier answer.
func (c *Cache) Check(ctx context.Context, name string, lookUp Lookup) error {
	d, running := c.refresh(ctx, name, lookUp)
	if running != nil {
		if deadline, ok := ctx.Deadline(); ok {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)/2)
			defer cancel()
		}
		select {
		case <-running:
		case <-ctx.Done():
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return d.refusal
}

// refresh starts a lookup if one is due. running is nil unless there is a lookup to wait for.
func (c *Cache) refresh(ctx context.Context, name string, lookUp Lookup) (d *destination, running <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	d = c.entry(name)
	now := time.Now()
	confirmsRefusal := d.refusal != nil && d.spentUntil.Sub(now) < refusalBurst*interval
	if d.running != nil || now.Before(d.expires) && !confirmsRefusal {
		return d, d.running
	}
	if d.spentUntil.Before(now) {
		d.spentUntil = now
	}
	d.spentUntil = d.spentUntil.Add(interval)
	d.running = make(chan struct{})
	go func() {
		err := lookUp(context.WithoutCancel(ctx)) // others may wait for it
		c.mu.Lock()
		defer c.mu.Unlock()
		d.record(err)
		close(d.running)
		d.running = nil
	}()
	return d, d.running
}

// entry returns the destination with that name, and adds it if it is new. The lock is held.
func (c *Cache) entry(name string) *destination {
	if d := c.destinations[name]; d != nil {
		return d
	}
	if len(c.destinations) >= maxDestinations {
		maps.DeleteFunc(c.destinations, func(_ string, d *destination) bool { return d.nobody == nil })
	}
	if c.destinations == nil || len(c.destinations) >= maxDestinations {
		c.destinations = map[string]*destination{}
	}
	c.destinations[name] = &destination{}
	return c.destinations[name]
}

// record takes the result of a lookup.
func (d *destination) record(err error) {
	d.expires = time.Now().Add(interval)
	switch {
	case errors.Is(err, optional.ErrNoSubscriber):
		d.refusal, d.nobody = err, err
	case err == nil, errors.Is(err, broker.ErrUnrouted):
		// "No such topic" does not outlast a failed lookup: once the topic exists, a publisher may be denied the lookup.
		d.refusal, d.nobody = err, nil
	case d.nobody != nil:
		// This is no ErrNoSubscriber, for which an optional route would drop the message. Somebody may subscribe by now.
		d.refusal = fmt.Errorf("%w: the last lookup found no subscriber, and a new one has failed: %s", broker.ErrUnrouted, err.Error())
	default:
		d.refusal = nil
		d.expires = time.Now().Add(PauseAfterFailure)
	}
}
