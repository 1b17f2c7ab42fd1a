package chaos

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

const (
	// backlog is how far the producer is ahead of the consumers: enough to keep their hands full.
	backlog = 3 * prefetch

	// trickle is how often it sends a message all the same, since the backlog may have been lost.
	trickle = 200 * time.Millisecond
)

// kindOf makes one in twenty messages bad, one flaky and one held.
func kindOf(seed uint64, n int) kind {
	if i := rand.New(rand.NewPCG(seed, uint64(n))).IntN(20); i < 3 {
		return []kind{bad, flaky, held}[i]
	}
	return good
}

// produce sends messages until ctx ends. It never sends one again, so every repetition is the
// work of Holdfast or of the broker.
func (r *run) produce(ctx context.Context) {
	for ; ctx.Err() == nil; _ = pause(ctx, time.Second) {
		_ = r.withOutlet(ctx, func(out broker.Outlet) error { // if it never works again, the consumers seem to stand still
			var last time.Time
			for out.Err() == nil && pause(ctx, 20*time.Millisecond) == nil {
				for r.ledger.sent()-r.reached() < backlog || time.Since(last) > trickle {
					r.send(out, kindOf(r.Seed, r.ledger.sent()), 0, func(error) {})
					last = time.Now()
				}
			}
			return nil
		})
	}
}

// reached is the highest id that any consumer has reported.
func (r *run) reached() (id int) {
	for _, c := range r.consumers {
		id = max(id, r.ledger.reached(c.name))
	}
	return id
}

// withOutlet goes around the proxies, and returns when the outcome of each message is known.
func (r *run) withOutlet(ctx context.Context, do func(broker.Outlet) error) error {
	return r.withDriver(ctx, func(d driver) error {
		destination, _ := r.site().entrance()
		out, err := d.OpenOutlet(ctx, destination, nil)
		if err != nil {
			return err
		}
		err = do(out)
		closing, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
		defer cancel()
		_ = out.Close(closing) // messages without a confirm stay unconfirmed in the ledger
		return err
	})
}

func (r *run) send(out broker.Outlet, k kind, padding int, done func(error)) (id int) {
	id = r.ledger.add(k)
	text, _ := json.Marshal(body{ID: id, Kind: k, Padding: strings.Repeat("x", padding)}) // numbers and strings cannot fail
	_, key := r.site().entrance()
	out.Publish(key, &broker.Message{ID: strconv.Itoa(id), Body: text}, func(err error) {
		if err == nil {
			r.ledger.confirm(id)
		}
		done(err)
	})
	return id
}

// follow sends one message, and waits until it is done or parked.
func (r *run) follow(ctx context.Context, k kind, padding int) error {
	var id int
	err := r.retry(ctx, "send a "+string(k)+" message", func() error {
		outcome := make(chan error, 1)
		return r.withOutlet(ctx, func(out broker.Outlet) error {
			id = r.send(out, k, padding, func(err error) { outcome <- err })
			select {
			case err := <-outcome:
				return err
			case <-ctx.Done():
				return ctx.Err()
			}
		})
	})
	if err != nil {
		return err
	}
	return r.retry(ctx, "see the end of a "+string(k)+" message", func() error {
		err := r.collect(ctx)
		if r.ledger.ended(id) {
			return nil
		}
		return cmp.Or(err, fmt.Errorf("message %d is neither done nor parked", id))
	})
}
