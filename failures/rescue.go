package failures

import (
	"cmp"
	"context"
	"errors"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/store"
)

// UnknownBroker stands for the broker of a rescued message if its name cannot be read.
const UnknownBroker = "_unknown"

// Rescued is the result of [Store.Rescue].
type Rescued struct {
	// Settled counts the messages that were left out because they no longer wait.
	Settled int64 `json:"settled"`

	// Unsure counts the rescued messages whose state cannot be read. A plan may have sent them.
	Unsure int64 `json:"unsure"`

	// Unreadable has the numbers of the messages that the damage has destroyed.
	Unreadable []int64 `json:"unreadable"`
}

// Rescue gets the waiting messages with a number above after out of a damaged database. It
// calls keep for each, oldest first, with the name of its broker. The Position of a message is its
// number minus one. Rescue goes around the damage, needs no groups, and writes nothing, not even
// to the audit log.
func (s *Store) Rescue(ctx context.Context, after int64, keep func(brokerName string, m *broker.Stored) error) (Rescued, error) {
	if !s.Whole() {
		return Rescued{}, errorf(ErrOutside, "to rescue a store, you need all queues")
	}
	r := &rescue{db: s.db, keep: keep, brokers: map[int64]string{}}
	var last int64
	if err := s.db.read(ctx, "counting messages", func(t *tx) error { last = t.counters[arrived]; return nil }); err != nil {
		return Rescued{}, err
	}
	_, err := r.try(ctx, func(t *tx) {
		for _, place := range places(t) {
			r.brokers[place.id] = place.Broker
		}
	})
	for ; err == nil && after < last; after += int64(batch.Messages) {
		err = r.all(ctx, span(after, last))
	}
	return r.Rescued, err
}

type rescue struct {
	Rescued
	db      database
	keep    func(string, *broker.Stored) error
	brokers map[int64]string // by place
}

// try reads, and does not take damage for an error.
func (r *rescue) try(ctx context.Context, read func(*tx)) (damaged bool, err error) {
	err = r.db.read(ctx, "rescuing messages", func(t *tx) error { read(t); return nil })
	if errors.Is(err, store.ErrDamaged) {
		return true, nil
	}
	return false, err
}

// all reads the messages together, and one by one if that meets the damage.
func (r *rescue) all(ctx context.Context, seqs []int64) error {
	for len(seqs) > 0 {
		var some []stored
		var states []standing
		var rest []int64
		damaged, err := r.try(ctx, func(t *tx) {
			some, rest = loadBatch(t, seqs)
			states = standings(t, seqs)
		})
		if damaged {
			break
		}
		if err == nil {
			err = r.deliver(some, states)
		}
		if seqs = rest; err != nil {
			return err
		}
	}
	for _, seq := range seqs {
		if err := r.one(ctx, seq); err != nil {
			return err
		}
	}
	return nil
}

func (r *rescue) one(ctx context.Context, seq int64) error {
	var message []stored
	var state []standing
	unsure, err := r.try(ctx, func(t *tx) { state = standings(t, []int64{seq}) })
	if err != nil {
		return err
	}
	if len(state) > 0 && state[0].state != Waiting {
		r.Settled++
		return nil
	}
	destroyed, err := r.try(ctx, func(t *tx) { message = load(t, []int64{seq}) })
	if destroyed {
		r.Unreadable = append(r.Unreadable, seq)
	}
	if destroyed || err != nil {
		return err
	}
	if unsure {
		r.Unsure += int64(len(message))
	}
	return r.deliver(message, nil)
}

// deliver takes a message without a state for one that waits to be grouped.
func (r *rescue) deliver(messages []stored, states []standing) error {
	settled := map[int64]bool{}
	for _, m := range states {
		settled[m.seq] = m.state != Waiting
	}
	for _, m := range messages {
		if m.Position = int(m.seq) - 1; settled[m.seq] {
			r.Settled++
		} else if err := r.keep(cmp.Or(r.brokers[m.place], UnknownBroker), m.Stored); err != nil {
			return err
		}
	}
	return nil
}
