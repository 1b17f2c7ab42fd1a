package failures_test

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/database/sqldb"
	"github.com/holdfast-mq/holdfast/store/sqlite"
)

// meteredDB counts statements as PostgreSQL gets them, and gives writes a duration on the test's clock.
type meteredDB struct {
	sqldb.DB
	statements           atomic.Int64
	storing, mostStoring atomic.Int64
	durations            map[string]time.Duration // by operation
}

func (db *meteredDB) FailureTables() sqldb.DB { return db }

type meteredTx struct {
	sqldb.Tx
	statements *atomic.Int64
}

func (t meteredTx) Exec(statement string, args ...any) {
	t.statements.Add(1)
	t.Tx.Exec(statement, args...)
}

func (t meteredTx) Each(statement string, args, into []any, row func()) {
	t.statements.Add(1)
	t.Tx.Each(statement, args, into, row)
}

func (db *meteredDB) metered(overhead int64, fn func(sqldb.Tx) error) func(sqldb.Tx) error {
	db.statements.Add(overhead)
	return func(t sqldb.Tx) error { return fn(meteredTx{t, &db.statements}) }
}

func (db *meteredDB) ReadStatement(ctx context.Context, doing string, fn func(sqldb.Tx) error) error {
	return db.DB.Read(ctx, doing, db.metered(0, fn))
}

func (db *meteredDB) Read(ctx context.Context, doing string, fn func(sqldb.Tx) error) error {
	return db.DB.Read(ctx, doing, db.metered(3, fn)) // BEGIN, the settings and COMMIT
}

func (db *meteredDB) Write(ctx context.Context, doing, lock string, fn func(sqldb.Tx) error) error {
	if lock == "arrivals" {
		db.mostStoring.Store(max(db.mostStoring.Load(), db.storing.Add(1)))
		defer db.storing.Add(-1)
	}
	<-time.After(db.durations[doing])
	return db.DB.Write(ctx, doing, lock, db.metered(4, fn))
}

// runMetered runs a server until the test ends.
func runMetered(t *testing.T, db *meteredDB, brokers ...failures.Broker) (*failures.Store, *failures.Server) {
	db.DB = openTables(t)
	store := failures.New(db)
	check(store.Migrate(t.Context()))
	server, err := failures.NewServer(store, failures.ServerConfig{Brokers: brokers, Logger: slog.New(slog.DiscardHandler)})
	check(err)
	var running sync.WaitGroup
	running.Go(func() { check(server.Run(t.Context())) })
	t.Cleanup(running.Wait)
	return store, server
}

func brokerWithQueues(t *testing.T, name string, queues int) (*membroker.Broker, failures.Broker) {
	b := membroker.New()
	t.Cleanup(func() { _ = b.Close() })
	served := failures.Broker{Name: name, Driver: b}
	for i := range queues {
		served.Queues = append(served.Queues, fmt.Sprint("dlq", i))
		b.DeclareQueue(served.Queues[i])
	}
	return b, served
}

func TestServer_that_is_idle_makes_ten_statements_a_second_at_most(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var brokers []failures.Broker
		for i := range 10 {
			_, served := brokerWithQueues(t, fmt.Sprint("broker", i), 30)
			brokers = append(brokers, served)
		}
		db := &meteredDB{}
		runMetered(t, db, brokers...)
		<-time.After(5 * time.Second)
		db.statements.Store(0)
		<-time.After(time.Minute)
		if n := db.statements.Load(); n > 10*60 {
			t.Errorf("%d statements in a minute", n)
		}
		t.Logf("%.1f statements a second", float64(db.statements.Load())/60)
	})
}

// flood is a drain whose queue never gets empty.
func flood(ctx context.Context, queue string, most broker.Batch, keep func(context.Context, []*broker.Stored) error) error {
	for ctx.Err() == nil {
		batch := make([]*broker.Stored, most.Messages)
		for i := range batch {
			batch[i] = &broker.Stored{Queue: queue, Message: &broker.Message{}}
		}
		if err := keep(ctx, batch); err != nil {
			return err
		}
	}
	return ctx.Err()
}

func TestServer_in_a_flood_takes_one_connection_and_stays_close_to_grouping(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const queues = 3
		_, served := brokerWithQueues(t, "main", queues)
		served.Drain = flood
		db := &meteredDB{durations: map[string]time.Duration{"storing messages": 20 * time.Millisecond, "grouping messages": 200 * time.Millisecond}}
		store, _ := runMetered(t, db, served)
		for range time.Tick(100 * time.Millisecond) {
			status, err := store.Status(t.Context())
			check(err)
			if status.Books.Unread > (4+queues)*500 {
				t.Fatalf("a message of another queue would wait behind %d", status.Books.Unread)
			}
			if status.Books.Arrived > 6000 {
				break
			}
		}
		if n := db.mostStoring.Load(); n != 1 {
			t.Errorf("the drains took %d connections at once", n)
		}
	})
}

func TestServer_starts_and_stops_the_drains_of_found_queues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, served := brokerWithQueues(t, "main", 1)
		_, server := runMetered(t, &meteredDB{}, served)
		server.SetFoundQueues("main", []string{"missing"})
		<-time.After(time.Minute)
		if all := server.TaskErrors(); len(all) != 1 || all[0].Broker != "main" || all[0].Queue != "missing" {
			t.Errorf("the errors are %v", all)
		}
		server.SetFoundQueues("main", nil)
		synctest.Wait()
		b.DeclareQueue("missing")
		<-time.After(time.Minute)
		if drained, err := b.Drained(t.Context(), "missing"); drained || err != nil || server.Err() != nil {
			t.Errorf("the drain goes on: %v, %v, %v", drained, err, server.Err())
		}
	})
}

func openTables(t *testing.T) sqldb.DB {
	db, err := sqlite.Open(t.Context(), sqlite.Config{Path: filepath.Join(t.TempDir(), "store.db")})
	check(err)
	t.Cleanup(db.Close)
	return db.FailureTables()
}
