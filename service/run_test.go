package service_test

import (
	"context"
	"database/sql"
	"errors"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/inbox"
	"github.com/holdfast-mq/holdfast/internal/testenv"
	"github.com/holdfast-mq/holdfast/outbox"
	"github.com/holdfast-mq/holdfast/service"
	"github.com/holdfast-mq/holdfast/store"
	"github.com/holdfast-mq/holdfast/store/sqlite"
)

const patience = time.Minute

// fixture is a service with a consumer of "orders" and a relay. The queue "mail" gets its events.
type fixture struct {
	*testing.T
	service.Config
	broker *membroker.Broker
	db     *sqlite.Store
}

func newFixture(t *testing.T, handler holdfast.Handler) *fixture {
	f := &fixture{T: t, broker: membroker.New()}
	t.Cleanup(func() { _ = f.broker.Close() })
	var err error
	f.db, err = sqlite.Open(t.Context(), sqlite.Config{Path: filepath.Join(t.TempDir(), "service.db")})
	f.must(err)
	t.Cleanup(func() { f.db.Close() })
	f.must(f.db.Migrate(t.Context()))
	f.broker.DeclareQueue("orders")
	f.broker.DeclareQueue("mail")
	f.broker.Bind("billing", "invoiced", "mail")
	f.Config = service.Config{
		Broker: f.broker, Store: f.db, Mux: http.NewServeMux(),
		Consumers: []holdfast.ConsumerConfig{{Queue: "orders", Handler: handler}},
		Relay:     &outbox.RelayConfig{Poll: time.Minute},
	}
	return f
}

func (f *fixture) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

// start runs the service until the test ends. result waits for the end of Run.
func (f *fixture) start() (stop func(), result func() error) {
	ctx, stop := context.WithCancel(f.Context())
	ended := make(chan error, 1)
	go func() { ended <- service.Run(ctx, f.Config) }()
	result = sync.OnceValue(func() error { return <-ended })
	f.Cleanup(func() { _ = result() })
	return stop, result
}

func (f *fixture) probe(name string) int {
	answer := httptest.NewRecorder()
	f.Mux.ServeHTTP(answer, httptest.NewRequest(http.MethodGet, "/health/"+name, nil))
	return answer.Code
}

func (f *fixture) awaitReady() {
	testenv.Eventually(f.T, patience, "the service is ready", func() bool { return f.probe("ready") == http.StatusOK })
}

func (f *fixture) order() {
	f.must(f.broker.Publish(f.Context(), broker.Target{Queue: "orders"}, &holdfast.Message{ID: "1"}))
}

func (f *fixture) addEvents(ctx context.Context, n int) error {
	return f.db.WithInbox(ctx, func(tx store.InboxTx) (err error) {
		for range n {
			err = errors.Join(err, outbox.Add(ctx, tx.(store.OutboxTx), outbox.Message{Destination: "billing", Key: "invoiced", OrderingKey: "a", Payload: []byte("{}")}))
		}
		return err
	})
}

func ignore(context.Context, *holdfast.Message) error { return nil }

func TestRun_publishes_what_the_last_handler_adds(t *testing.T) {
	const events = 20
	var f *fixture
	running, finish := make(chan struct{}), make(chan struct{})
	f = newFixture(t, func(ctx context.Context, _ *holdfast.Message) error {
		close(running)
		<-finish
		return f.addEvents(ctx, events)
	})
	workersStop := make(chan struct{})
	f.Tasks = append(f.Tasks, func(ctx context.Context) error {
		<-ctx.Done()
		close(workersStop)
		return ctx.Err()
	})
	stop, result := f.start()
	f.awaitReady()
	f.order()
	<-running

	stop()
	if ready, live := f.probe("ready"), f.probe("live"); ready != http.StatusServiceUnavailable || live != http.StatusOK {
		t.Errorf("while it stops, ready is %d and live is %d", ready, live)
	}
	<-workersStop
	close(finish)
	f.must(result())
	if left, published := len(f.broker.Messages("orders")), len(f.broker.Messages("mail")); left != 0 || published != events {
		t.Errorf("%d orders are left, and %d of %d events are published", left, published, events)
	}
}

func TestRun_ends_with_the_error_of_a_part(t *testing.T) {
	errTask := errors.New("the task has failed")
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	for says, spoil := range map[string]func(*fixture){
		"refunds": func(f *fixture) {
			f.Consumers = append(f.Consumers, holdfast.ConsumerConfig{Queue: "refunds", Handler: ignore})
		},
		errTask.Error():  func(f *fixture) { f.Tasks = append(f.Tasks, func(context.Context) error { return errTask }) },
		"Retention.Keep": func(f *fixture) { f.Prune = map[string]inbox.Retention{"billing": {Keep: -1}} },
		"relay: ":        func(f *fixture) { f.Relay.Outbox = unmigrated{f.db} },
		"Config.Listen":  func(f *fixture) { f.Listen = taken.Addr().String() },
		"Config.Broker":  func(f *fixture) { f.Broker = nil },
		"Config.Store":   func(f *fixture) { f.Store = nil },
		"needs an OldestParked": func(f *fixture) {
			f.Consumers = nil
			f.Prune = map[string]inbox.Retention{"billing": {}}
		},
	} {
		t.Run(says, func(t *testing.T) {
			f := newFixture(t, ignore)
			spoil(f)
			if err := service.Run(t.Context(), f.Config); err == nil || !strings.Contains(err.Error(), says) {
				t.Errorf("got %v", err)
			}
		})
	}
}

type unmigrated struct{ store.Outbox }

func (unmigrated) Check(context.Context) error { return store.ErrSchema }

// duePruning is a store that was last pruned long ago. It reports the age at which records are removed.
type duePruning struct {
	*sqlite.Store
	ages chan time.Duration
}

func (d duePruning) PruneInbox(_ context.Context, _ string, age time.Duration, _ int) (int, error) {
	d.ages <- age
	return 0, nil
}

func TestRun_keeps_the_records_of_the_parked_messages_of_each_queue(t *testing.T) {
	f := newFixture(t, func(context.Context, *holdfast.Message) error { return holdfast.Park(errors.New("no")) })
	f.Consumers = append([]holdfast.ConsumerConfig{{Queue: "mail", Handler: ignore}}, f.Consumers...)
	stop, result := f.start()
	f.order()
	testenv.Eventually(t, patience, "the order is parked", func() bool { return len(f.broker.Messages("orders.parked")) == 1 })
	parkedBy := time.Now()
	stop()
	f.must(result())

	f.must(f.db.WithInbox(t.Context(), func(tx store.InboxTx) error {
		return tx.SetMark(t.Context(), "billing", "holdfast: inbox pruned", store.Mark{Time: parkedBy.Add(-48 * time.Hour).Truncate(time.Second)})
	}))
	due := duePruning{f.db, make(chan time.Duration, 1)}
	f.Store = due
	f.Mux = nil
	f.Prune = map[string]inbox.Retention{"billing": {Keep: time.Hour}}
	f.start()
	if age := <-due.ages; age <= time.Hour {
		t.Errorf("records are removed at the age of %v, as if nothing were parked", age)
	}
}

type countingTelemetry struct {
	events, watched atomic.Int64
}

func (c *countingTelemetry) Observe(holdfast.Event) { c.events.Add(1) }

func (c *countingTelemetry) WatchService(consumers []*holdfast.Consumer, _ *outbox.Relay, _ store.Outbox, _ store.Inbox) func() {
	c.watched.Store(int64(len(consumers)))
	return func() { c.watched.Store(0) }
}

func (*countingTelemetry) Start(ctx context.Context, _ *holdfast.Message, _ string) (context.Context, holdfast.Span) {
	return ctx, nil
}

func TestRun_with_telemetry_keeps_the_default_log_with_one_stack(t *testing.T) {
	logged := captureLog(t)
	f := newFixture(t, func(context.Context, *holdfast.Message) error { panic("no stock") })
	f.Consumers[0].Policy.Ladder = []time.Duration{time.Millisecond}
	counts := &countingTelemetry{}
	f.Telemetry = counts
	stop, result := f.start()
	const orders = 3
	for range orders {
		f.order()
	}
	testenv.Eventually(t, patience, "the orders are parked", func() bool { return len(f.broker.Messages("orders.parked")) == orders })
	if counts.watched.Load() != 1 || counts.events.Load() == 0 {
		t.Errorf("%d consumers are watched, with %d events", counts.watched.Load(), counts.events.Load())
	}
	stop()
	f.must(result())
	if text := logged.String(); strings.Count(text, "holdfast: parked") != orders || strings.Count(text, "[running") != 1 {
		t.Errorf("want a line for each parked order, and one stack:\n%s", text)
	}
}

// captureLog returns the default log, which may be read once the service has ended.
func captureLog(t *testing.T) *strings.Builder {
	var text strings.Builder
	before := log.Writer()
	log.SetOutput(&text)
	t.Cleanup(func() { log.SetOutput(before) })
	return &text
}

func TestAServiceWithoutARelayEndsIfItsTablesAreMissing(t *testing.T) {
	f := newFixture(t, func(context.Context, *holdfast.Message) error { return nil })
	f.must(f.db.Rollback(t.Context()))
	f.Relay = nil
	_, result := f.start()
	if err := result(); !errors.Is(err, store.ErrSchema) {
		t.Errorf("Run has returned %v", err)
	}
}

// olderTables returns a store whose tables lack the last migration.
func (f *fixture) olderTables() *sqlite.Store {
	path := filepath.Join(f.TempDir(), "older.db")
	script, err := sqlite.Script(sqlite.Layout{}, false)
	f.must(err)
	db, err := sql.Open("sqlite", path)
	f.must(err)
	_, err = db.ExecContext(f.Context(), strings.SplitAfter(script, "VALUES (6, true);\n")[0])
	f.must(errors.Join(err, db.Close()))
	older, err := sqlite.Open(f.Context(), sqlite.Config{Path: path})
	f.must(err)
	f.Cleanup(func() { older.Close() })
	return older
}

func TestAServiceOnOlderTablesStartsNoPart(t *testing.T) {
	for _, relay := range []*outbox.RelayConfig{nil, {}} {
		var calls, tasks atomic.Int64
		f := newFixture(t, func(context.Context, *holdfast.Message) error { calls.Add(1); return nil })
		older := f.olderTables()
		f.Store, f.Relay, f.Mux = older, relay, nil
		f.Tasks = append(f.Tasks, func(context.Context) error { tasks.Add(1); return nil })
		f.order()
		err := service.Run(t.Context(), f.Config)
		if !errors.Is(err, store.ErrSchema) || !strings.Contains(err.Error(), "run holdfast migrate") || calls.Load()+tasks.Load() > 0 {
			t.Errorf("%d calls, %d tasks, %v", calls.Load(), tasks.Load(), err)
		}

		f.must(older.Migrate(t.Context()))
		stop, result := f.start()
		testenv.Eventually(t, patience, "the order is handled", func() bool { return calls.Load() == 1 })
		stop()
		f.must(result())
	}
}

func TestAServerAmongTheTasksStopsWithoutAnError(t *testing.T) {
	f := newFixture(t, func(context.Context, *holdfast.Message) error { return nil })
	f.Tasks = append(f.Tasks, func(ctx context.Context) error {
		<-ctx.Done()
		return http.ErrServerClosed
	})
	stop, result := f.start()
	f.awaitReady()
	stop()
	f.must(result())
}

// frozenOutbox fails once, and then hangs until the test ends.
type frozenOutbox struct {
	store.Outbox
	thawed <-chan struct{}
	calls  atomic.Int64
}

func (o *frozenOutbox) Check(context.Context) error {
	if o.calls.Add(1) > 1 {
		<-o.thawed
	}
	return store.ErrUnreachable
}

func TestAStopDoesNotWaitForARelayWhoseDatabaseHangs(t *testing.T) {
	f := newFixture(t, func(context.Context, *holdfast.Message) error { return nil })
	frozen := &frozenOutbox{Outbox: f.db, thawed: t.Context().Done()}
	f.Relay.Outbox = frozen
	stop, result := f.start()
	testenv.Eventually(t, patience, "a call hangs", func() bool { return frozen.calls.Load() > 1 })
	stop()
	ended := make(chan error, 1)
	go func() { ended <- result() }()
	testenv.Eventually(t, patience, "Run returns", func() bool { return len(ended) > 0 })
	f.must(<-ended)
}
