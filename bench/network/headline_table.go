package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"golang.org/x/sync/errgroup"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/inbox"
	"github.com/holdfast-mq/holdfast/internal/base/netfault"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/store/postgres"
)

// One payment in failOneIn fails its first attempt, after its row is written.
const failOneIn = 100

var errDeclined = errors.New("the payment was declined")

// paymentBody is JSON of 256 bytes.
func paymentBody(id int) []byte {
	body := fmt.Appendf(nil, `{"id":%d,"pad":"`, id)
	return append(body, smallBody[len(body):]...)
}

// paymentDatabase has one pool for all services, since only one works at a time.
type paymentDatabase struct {
	schema
	delayed *pgxpool.Pool
	inbox   postgres.Layout
	fail    func(error) // ends the case
}

func newPaymentDatabase(b *testbed) (*paymentDatabase, error) {
	s, err := newSchema(b)
	if err != nil {
		return nil, err
	}
	db := &paymentDatabase{schema: s, inbox: postgres.Layout{Schema: s.name}, fail: b.fail}
	tables, err := postgres.Open(b.ctx, postgres.Config{URL: s.url, Layout: db.inbox})
	if err != nil {
		return nil, err
	}
	defer tables.Close()
	if err := tables.Migrate(b.ctx); err != nil {
		return nil, err
	}
	url, err := b.through(netfault.NewLink(near), s.url)
	if err != nil {
		return nil, err
	}
	conf, err := pgxpool.ParseConfig(url)
	if err != nil {
		return nil, err
	}
	conf.MinConns = handlers
	conf.MaxConns = handlers
	if db.delayed, err = pgxpool.NewWithConfig(b.ctx, conf); err != nil {
		return nil, err
	}
	b.cleanup(db.delayed.Close)
	return db, nil
}

// paymentTable has the effects of one service. Its index is not unique, so a repeated effect shows.
type paymentTable struct {
	db          *paymentDatabase
	name        string
	consumer    string // its name in the inbox
	deduplicate bool
	declined    sync.Map // the ids that have failed
}

func (db *paymentDatabase) newTable(ctx context.Context, deduplicate bool) (*paymentTable, error) {
	t := &paymentTable{db: db, name: db.name + "." + uniqueName(), consumer: uniqueName(), deduplicate: deduplicate}
	_, err := db.pool.Exec(ctx, fmt.Sprintf(`
		CREATE TABLE %[1]s (id bigint NOT NULL, at timestamptz NOT NULL DEFAULT clock_timestamp());
		CREATE INDEX ON %[1]s (id);
		CREATE TABLE %[1]s_seen (id text PRIMARY KEY)`, t.name))
	return t, err
}

func (t *paymentTable) parse(body []byte) (id int) {
	var payment struct{ ID int }
	if err := json.Unmarshal(body, &payment); err != nil {
		t.db.fail(err)
	}
	return payment.ID
}

func (t *paymentTable) decline(id int) error {
	if id%failOneIn != failOneIn/2 {
		return nil
	}
	if _, before := t.declined.LoadOrStore(id, nil); before {
		return nil
	}
	return errDeclined
}

// apply is the handler of one message.
func (t *paymentTable) apply(ctx context.Context, body []byte) error {
	id := t.parse(body)
	err := pgx.BeginFunc(ctx, t.db.delayed, func(tx pgx.Tx) error {
		if t.deduplicate {
			tag, err := tx.Exec(ctx, "INSERT INTO "+t.name+"_seen VALUES ($1) ON CONFLICT DO NOTHING", strconv.Itoa(id))
			if err != nil || tag.RowsAffected() == 0 {
				return err
			}
		}
		if _, err := tx.Exec(ctx, "INSERT INTO "+t.name+" VALUES ($1)", id); err != nil {
			return err
		}
		return t.decline(id)
	})
	if err != nil && !errors.Is(err, errDeclined) && ctx.Err() == nil {
		t.db.fail(err)
	}
	return err
}

// applyAll is the handler of a batch.
func (t *paymentTable) applyAll(ctx context.Context, tx pgx.Tx, batch []*holdfast.Message) error {
	ids := make([]int, len(batch))
	for i, m := range batch {
		ids[i] = t.parse(m.Body)
		holdfast.Fail(ctx, m, t.decline(ids[i]))
	}
	_, err := tx.Exec(ctx, "INSERT INTO "+t.name+" SELECT unnest($1::bigint[])", ids)
	return err
}

func (t *paymentTable) batchHandler() holdfast.BatchHandler {
	return inbox.Batch[pgx.Tx]{
		Consumer: t.consumer, Transaction: t.db.inbox.InTx(t.db.delayed), All: t.applyAll,
		ID: func(m *holdfast.Message) inbox.ID { return inbox.ID{Message: strconv.Itoa(t.parse(m.Body))} },
	}.Handle
}

// applyBatchesWithoutBroker runs a failed batch again at once.
func (t *paymentTable) applyBatchesWithoutBroker(ctx context.Context, ids []int) error {
	handle := t.batchHandler()
	var running errgroup.Group
	running.SetLimit(handlers)
	for some := range slices.Chunk(ids, batchSize) {
		running.Go(func() error {
			batch := make([]*holdfast.Message, len(some))
			for i, id := range some {
				batch[i] = &holdfast.Message{Body: paymentBody(id)}
			}
			if handle(ctx, batch) == nil {
				return nil
			}
			return handle(ctx, batch)
		})
	}
	return running.Wait()
}

func (t *paymentTable) applyWithoutBroker(ctx context.Context, ids []int) {
	var running errgroup.Group
	running.SetLimit(handlers)
	for _, id := range ids {
		running.Go(func() error {
			if t.apply(ctx, paymentBody(id)) == nil {
				return nil
			}
			return t.apply(ctx, paymentBody(id))
		})
	}
	if err := running.Wait(); err != nil {
		t.db.fail(err)
	}
}

// judge waits for a row for each of the n ids from first on. It returns their rate, without the first and the last tenth.
func (t *paymentTable) judge(ctx context.Context, first, n int) (rate float64, err error) {
	// Counting earlier would take processor time from the batches.
	count := fmt.Sprintf("SELECT count(DISTINCT id) FROM %[1]s WHERE id >= $1 AND (SELECT max(id) FROM %[1]s) >= $2", t.name)
	for done := 0; done < n; {
		wait.Sleep(ctx, 100*time.Millisecond)
		if err := t.db.pool.QueryRow(ctx, count, first, first+n-1).Scan(&done); err != nil {
			return 0, fmt.Errorf("after %d of %d payments: %w", done, n, err)
		}
	}
	var times []time.Time
	var rows int
	err = t.db.pool.QueryRow(ctx, fmt.Sprintf(`
		SELECT percentile_disc(ARRAY[0.1, 0.9]) WITHIN GROUP (ORDER BY at), (SELECT count(*) FROM %[1]s)
		FROM %[1]s WHERE id >= $1`, t.name), first).Scan(&times, &rows)
	if err != nil {
		return 0, err
	}
	if rows != first+n {
		return 0, fmt.Errorf("the table has %d rows for %d payments", rows, first+n)
	}
	return 0.8 * float64(n) / times[1].Sub(times[0]).Seconds(), nil
}
