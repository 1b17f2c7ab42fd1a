package failures

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/linger"
	"github.com/holdfast-mq/holdfast/store"
)

// drain moves the messages of one queue into the store.
type drain struct {
	Intake
	broker *Broker
	chores *chores
}

func (d *drain) name() string {
	return fmt.Sprintf("taking messages out of %s on %s", d.queue, d.broker.Name)
}

// run takes nothing unless the store has room. If that ends, it keeps its batch in hand:
// each return would count towards the queue's delivery limit.
func (d *drain) run(ctx context.Context) error {
	if _, err := d.broker.Driver.Depth(ctx, d.queue); err != nil && !errors.Is(err, broker.ErrUnsupported) {
		return err
	}
	if err := d.tryRoom(ctx); err != nil {
		return err
	}
	// A drain of an empty queue never says that it works. It does if it has not failed for a while.
	quiet, stop := context.WithCancel(ctx)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		if sleep(quiet, reportEvery) {
			d.chores.note(d.name(), nil)
		}
	}()
	busy := func() {
		stop()
		<-ended
	}
	defer busy()
	take := d.broker.Drain
	if take == nil {
		take = d.broker.Driver.Drain
	}
	return take(ctx, d.queue, batch, func(ctx context.Context, messages []*broker.Stored) error {
		busy()
		commit, cancel := linger.After(ctx, parting)
		defer cancel()
		return d.chores.insist(ctx, d.name(), func() error {
			err := d.Keep(commit, messages)
			if errors.Is(err, store.ErrFull) {
				d.needRoom(commit, messages)
			}
			for _, m := range messages {
				m.Redelivered = true
			}
			return err
		})
	})
}

// leastRoom is for the headers and index entries of a first batch, in bytes.
const leastRoom = 64 << 10

// room names the counter with the size of a batch that did not fit, and the setting that tries it out.
func (d *drain) room() string { return fmt.Sprint("room_", d.place) }

// needRoom tells the next server what did not fit. If even that fails, so will its tryRoom.
func (d *drain) needRoom(ctx context.Context, messages []*broker.Stored) {
	var size int64
	for _, m := range messages {
		size += int64(len(m.Message.Body))
	}
	_ = d.db.writeUnder(ctx, lockArrivals, "noting that the database is full", func(t *tx) error {
		t.set(d.room(), size)
		return nil
	})
}

// tryRoom commits a filler and removes it. A full disk still takes small writes, so without
// this each restart would take the same messages, until their delivery limit drops them.
func (d *drain) tryRoom(ctx context.Context) error {
	const doing = "checking for room"
	err := d.db.writeUnder(ctx, lockArrivals, doing, func(t *tx) error {
		filler := make([]byte, (leastRoom+t.counters[d.room()])*3/4)
		_, _ = rand.Read(filler) // it never fails; PostgreSQL would compress zeros
		t.Exec(`INSERT INTO {settings} (name, value) VALUES ($1, $2) ON CONFLICT (name) DO UPDATE SET value = excluded.value`,
			d.room(), base64.StdEncoding.EncodeToString(filler))
		return nil
	})
	if err != nil {
		return err
	}
	return d.db.writeUnder(ctx, lockArrivals, doing, func(t *tx) error {
		t.Exec(`DELETE FROM {settings} WHERE name = $1`, d.room())
		t.Exec(`DELETE FROM {counters} WHERE name = $1`, d.room())
		return nil
	})
}
