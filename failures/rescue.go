package failures

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
	"github.com/holdfast-mq/holdfast/internal/database/sqldb"
	"github.com/holdfast-mq/holdfast/store"
)

// unknownBroker is given as the broker of a rescued message if the real name cannot be read.
const unknownBroker = "_unknown"

// Rescued is the result of [Store.Rescue]. It accounts for every message that was not rescued.
type Rescued struct {
	// Settled counts the messages that were left out because they no longer wait.
	Settled int64 `json:"settled"`

	// Removed counts the messages of which nothing is left, and which the store has removed on purpose, as by
	// retention. The store only knows how many it has removed. So if more than that are missing, they are all listed in
	// Unreadable instead.
	Removed int64 `json:"removed"`

	// Unsure counts the rescued messages whose state cannot be read. A plan may have sent them.
	Unsure int64 `json:"unsure"`

	// Unreadable has the numbers of the messages that the damage has destroyed.
	Unreadable []int64 `json:"unreadable"`
}

// Rescue recovers the waiting messages with a number above after from a damaged database. It calls keep for each,
// oldest first, with the name of its broker. The Position of a message is its number minus one. Rescue skips the
// damaged parts, needs no groups, and writes nothing, not even to the audit log. It also works before [Store.Migrate],
// which refuses a damaged file.
func (s *Store) Rescue(ctx context.Context, after int64, keep func(brokerName string, m *broker.Stored) error) (Rescued, error) {
	if !s.Whole() { // this view has only some queues
		return Rescued{}, errorf(ErrOutside, "to rescue a store, you need all queues")
	}
	r := &rescuer{db: s.db, keep: keep, brokerNames: map[int64]string{}}
	err := s.db.ReadBeforeMigration(ctx, "counting messages", func(t *failuredb.Tx) error {
		r.counters = t.Counters
		return nil
	})
	if err != nil {
		return Rescued{}, err
	}
	last := r.counters[counterArrived]
	if after > last {
		return Rescued{}, errorf(ErrInvalid, "only %d messages have arrived in this file, so it is older than the backup: "+
			"check that it is the right one, and that its -wal file is beside it", last)
	}
	_, err = r.tryRead(ctx, func(t *tx) { // after damage here, messages get unknownBroker
		for _, place := range loadDrainedQueues(t) {
			r.brokerNames[place.id] = place.Broker
		}
	})
	for ; err == nil && after < last; after += int64(batchLimits.Messages) {
		err = r.rescueBatch(ctx, seqRange(after, last)) // seqRange gives at most one batch
	}
	if n := int64(len(r.missingSeqs)); n <= r.counters[counterRemoved] {
		r.Removed = n
	} else {
		r.Unreadable = slices.Sorted(slices.Values(slices.Concat(r.Unreadable, r.missingSeqs)))
	}
	return r.Rescued, err
}

// rescuer is the state of one [Store.Rescue].
type rescuer struct {
	Rescued
	db          database
	keep        func(string, *broker.Stored) error
	brokerNames map[int64]string // by the id of a [Place]
	counters    map[string]int64
	missingSeqs []int64 // numbers with neither a message nor a state: removed on purpose, or destroyed
}

// tryRead runs a read, and reports damage apart from other errors.
func (r *rescuer) tryRead(ctx context.Context, read func(*tx)) (damaged bool, err error) {
	err = r.db.ReadBeforeMigration(ctx, "rescuing messages", func(t *failuredb.Tx) error {
		read(&tx{Tx: t, rescuing: true, formats: r.db.formats})
		return nil
	})
	// A garbled value that does not fit its column gives an error of none of the database's classes.
	isGarbled := err != nil && ctx.Err() == nil && !sqldb.HasClass(err)
	if errors.Is(err, store.ErrDamaged) || isGarbled {
		return true, nil
	}
	return false, err
}

// rescueBatch reads the messages together. Once that meets the damage, it reads the rest one by one.
func (r *rescuer) rescueBatch(ctx context.Context, seqs []int64) error {
	for len(seqs) > 0 {
		var some []storedMessage
		var states []messageState
		var rest []int64
		damaged, err := r.tryRead(ctx, func(t *tx) {
			some, rest = loadBatch(t, seqs)
			states = loadStates(t, seqs)
		})
		if damaged {
			break
		}
		if err != nil {
			return err
		}
		loaded := seqs[:len(seqs)-len(rest)]
		if err := r.keepWaiting(loaded, some, states); err != nil {
			return err
		}
		seqs = rest
	}
	for _, seq := range seqs {
		if err := r.rescueMessage(ctx, seq); err != nil {
			return err
		}
	}
	return nil
}

// rescueMessage reads the state and the message in separate transactions, so that damage to one does not hide the
// other.
func (r *rescuer) rescueMessage(ctx context.Context, seq int64) error {
	var message []storedMessage
	var state []messageState
	seqs := []int64{seq}
	if _, err := r.tryRead(ctx, func(t *tx) { state = loadStates(t, seqs) }); err != nil {
		return err
	}
	destroyed, err := r.tryRead(ctx, func(t *tx) { message = loadMessages(t, seqs) })
	if err != nil {
		return err
	}
	if destroyed && len(state) == 0 { // keepWaiting would count it as missing, and so perhaps as Removed
		r.Unreadable = append(r.Unreadable, seq)
		return nil
	}
	return r.keepWaiting(seqs, message, state)
}

// keepWaiting passes each waiting message among seqs to keep, and accounts for the other numbers. It goes by the
// numbers, and not by the rows that were read, because SQLite may take a broken page for one with fewer rows.
func (r *rescuer) keepWaiting(seqs []int64, messages []storedMessage, states []messageState) error {
	messageOf := map[int64]storedMessage{}
	stateOf := map[int64]State{}
	for _, m := range messages {
		messageOf[m.seq] = m
	}
	for _, m := range states {
		if oneOf(m.state, States()...) {
			stateOf[m.seq] = m.state
		}
	}
	for _, seq := range seqs {
		m, there := messageOf[seq]
		state := stateOf[seq]                 // "" if it is missing or garbled
		if seq > r.counters[counterGrouped] { // a message only gets its state when it is grouped
			state = Waiting
		}
		switch {
		case !oneOf(state, Waiting, ""):
			r.Settled++
		case !there && state == Waiting:
			r.Unreadable = append(r.Unreadable, seq)
		case !there:
			r.missingSeqs = append(r.missingSeqs, seq)
		default:
			m.Position = int(seq) - 1
			if state == "" {
				r.Unsure++
			}
			if err := r.keep(cmp.Or(r.brokerNames[m.queueID], unknownBroker), m.Stored); err != nil {
				return err
			}
		}
	}
	return nil
}
