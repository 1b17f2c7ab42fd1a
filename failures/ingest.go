package failures

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
	"github.com/holdfast-mq/holdfast/internal/message/envelope"
	"github.com/holdfast-mq/holdfast/store"
)

// Ingest moves messages from a parked or dead-letter queue into the store. It commits a batch, waits for the database's
// standbys, and only then lets the broker delete the batch. After a crash in between, the broker delivers the batch
// again, so ingest must recognise duplicates. It stores each message as it is: grouping follows later
// (ingest_parse.go). Start at [Intake.Keep].

// batchLimits bounds what one transaction reads or writes. Batches of only 100 messages would halve the rate of ingest.
var batchLimits = broker.Batch{Messages: 500, Bytes: 8 << 20, Wait: 200 * time.Millisecond}

// Intake ingests the messages of one queue into the store. A [Server] has one for each queue that it drains.
type Intake struct {
	db      database
	queueID int64        // the queue's id in the table places
	logger  *slog.Logger // nil means the default one

	brokerName, queue string
}

// Intake returns the intake for a queue of the broker with this name.
func (s *Store) Intake(ctx context.Context, brokerName, queue string) (Intake, error) {
	in := Intake{db: s.db, brokerName: brokerName, queue: queue}
	err := s.db.write(ctx, "adding a queue", func(t *tx) error {
		in.queueID = in.findQueueID(t)
		if in.queueID == 0 {
			in.queueID = t.NextID("places")
			t.Exec(`INSERT INTO {places} (id, broker, queue, seen_at, trouble) VALUES ($1, $2, $3, 0, '')`, in.queueID, brokerName, queue)
			systemAct.audit(t, Event{Action: "queue added", Detail: fmt.Sprintf("%s on %s", queue, brokerName)})
		}
		return nil
	})
	return in, err
}

// Keep stores a batch of messages in one transaction. It leaves out copies that it certainly has already, and flags
// those that it may have. If you call it again after an error, set Redelivered: the commit may have succeeded. It
// drops, counts and logs messages that match [Policy].SensitiveKeys. It waits up to ten seconds for PostgreSQL's
// standbys.
func (in Intake) Keep(ctx context.Context, messages []*broker.Stored) error {
	batch, err := in.keep(ctx, messages, nil)
	if err != nil {
		return err
	}
	return in.awaitStandbys(ctx, batch)
}

// committedBatch describes a batch that the primary database has committed. A failover could still lose it, so the
// broker must keep the messages until [Intake.awaitStandbys] has succeeded.
type committedBatch struct {
	last, lastArrivedAt int64              // the number of the store's newest message, and its arrival in microseconds
	primary             string             // identifies the database server that was the primary before the write
	progress            failuredb.Progress // the counters after the write; if one is lower later, commits were lost
}

var errBatchVanished = errorf(store.ErrUnreachable, "the database failed over before its standby had these messages")

// awaitStandbys waits until the standbys have the batch. If another server has become the primary meanwhile, it checks
// that the batch is there. It returns errBatchVanished if the batch must be stored again.
func (in Intake) awaitStandbys(ctx context.Context, batch committedBatch) error {
	err := in.db.Standbys.Await(ctx)
	if err == nil && in.db.Standbys.Primary() != batch.primary {
		err = in.db.read(ctx, "looking for stored messages", func(t *tx) error {
			if arrivalMicros(t, batch.last) != batch.lastArrivedAt { // another message may have its number by now
				return errBatchVanished
			}
			return nil
		})
	}
	if err == nil {
		in.db.ExpectProgress(batch.progress) // from now on, lower counters mean that commits were lost
	}
	return err
}

func arrivalMicros(t *tx, seq int64) int64 {
	return queryValue[int64](t, `SELECT arrived_at FROM {messages} WHERE seq = $1`, seq)
}

// keep is [Intake.Keep] without the wait for the standbys. driver may be nil: see [Intake.flagSecretsByQueueAlias].
func (in Intake) keep(ctx context.Context, messages []*broker.Stored, driver any) (batch committedBatch, err error) {
	batch.primary = in.db.Standbys.Primary()
	incoming := make([]incomingMessage, len(messages))
	var scratch []byte
	for i, m := range messages {
		scratch = envelope.Append(scratch[:0], m)
		incoming[i] = newIncomingMessage(m, slices.Clone(scratch))
	}
	appliedPolicy, err := in.flagSecretsByQueueAlias(ctx, incoming, driver)
	if err != nil {
		return batch, err
	}
	var secrets secretReport
	err = in.db.writeWithLock(ctx, failuredb.LockArrivals, "storing messages", func(t *tx) error {
		if in.findQueueID(t) != in.queueID { // the id may now mean another queue, on another broker
			return errorf(store.ErrSchema, "the failure store was restored or created again while this server ran: restart holdfast serve")
		}
		if appliedPolicy != nil && !slices.Equal(appliedPolicy.SensitiveKeys, loadPolicy(t).SensitiveKeys) {
			return errorf(ErrConflict, "sensitive_keys has just changed")
		}
		allowed, report := dropSecrets(t, incoming)
		secrets = report
		in.flagMaybeStoredByPeer(t, allowed)
		waitingByDigest := in.findDuplicates(t, allowed)
		seq := t.Counters[counterArrived]
		rows := make([]sqlArgs, 0, len(allowed))
		for _, m := range allowed {
			waiting, hasDigest := waitingByDigest[m.digest]
			seenBefore := hasDigest && m.mayBeDuplicate()
			// Leave a message out only if it is surely a duplicate. That is so if the store has the same Ref, which is
			// the broker's own name for this copy. It is also so if a redelivered message has an id, and equals one
			// that still waits for a person. Any other message is stored, and flagged if it may be a redelivery of a
			// stored one.
			equalsWaiting := waiting > 0 && m.hasID()
			if seenBefore && (m.Ref != "" || equalsWaiting) {
				waitingByDigest[m.digest]-- // each waiting message accounts for one duplicate
				continue
			}
			if m.Ref != "" {
				waitingByDigest[m.digest] = 1 // a broker may hand out one copy twice in a batch
			}
			seq++
			rows = append(rows, m.row(t, seq, in.queueID, seenBefore))
		}
		t.Insert("messages", messageColumns, rows)
		t.SetCounter(counterArrived, seq)
		batch.last = seq
		if len(rows) == 0 { // earlier commits have stored any duplicates, and the standbys may still lack those commits
			batch.lastArrivedAt = arrivalMicros(t, seq)
			batch.progress = t.Progress(counterArrived)
			return nil
		}
		batch.lastArrivedAt = microsOf(t.Now)
		batch.progress = t.RecordWrite(counterArrived)
		return nil
	})
	if err == nil {
		secrets.log(cmp.Or(in.logger, slog.Default()), in)
	}
	return batch, err
}

var messageColumns = []string{"seq", "arrived_at", "mark", "place", "weight", "twice", "digest", "envelope", "body"}

// row returns the values for messageColumns. The weight is the size in bytes, and twice flags a possible duplicate.
func (m incomingMessage) row(t *tx, seq, queueID int64, twice bool) sqlArgs {
	return sqlArgs{seq, microsOf(t.Now), m.dedupKey, queueID, len(m.envelope) + len(m.Message.Body), twice, []byte(m.digest), m.envelope, m.Message.Body}
}

func (in Intake) findQueueID(t *tx) int64 {
	return queryValue[int64](t, `SELECT id FROM {places} WHERE broker = $1 AND queue = $2`, in.brokerName, in.queue)
}
