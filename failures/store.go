package failures

import (
	"context"
	"crypto/rand"
	"embed"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/rules/unchecked"
	"github.com/holdfast-mq/holdfast/internal/sqldb"
	"github.com/holdfast-mq/holdfast/store"
)

// Operations return these errors, and wrap those of package store.
var (
	// ErrNoStore: the database has no failure store.
	ErrNoStore = errors.New("this database has no failure store: holdfast serve creates it")

	// ErrNotFound: there is no such message, group or plan.
	ErrNotFound = errors.New("not found")

	// ErrInvalid: the request can never work. Nothing was done.
	ErrInvalid = errors.New("invalid request")

	// ErrConflict: the request does not fit the state of things now. Nothing was done.
	ErrConflict = errors.New("not possible now")

	// ErrOutside: the request reaches beyond a part of the store. See [Store.Within].
	ErrOutside = errors.New("outside your queues")
)

// classError is an error of a class, whose text does not repeat the class.
type classError struct {
	class error
	text  string
}

func (e *classError) Error() string { return e.text }
func (e *classError) Unwrap() error { return e.class }

func errorf(class error, format string, args ...any) error {
	return &classError{class, fmt.Sprintf(format, args...)}
}

// Database is a *postgres.Store or a *sqlite.Store.
type Database interface {
	FailureTables() sqldb.DB
}

// Store is a failure store. It is safe for concurrent use, even by several processes.
type Store struct {
	Messages Messages
	Groups   Groups
	Plans    Plans
	Memos    Memos

	db database
}

// New returns the failure store in a database. It does not ask the database, which may be down.
func New(in Database) *Store {
	return storeOn(database{DB: in.FailureTables(), sources: &sourceCache{}})
}

func storeOn(db database) *Store {
	return &Store{Messages: Messages{db}, Groups: Groups{db}, Plans: Plans{db}, Memos: Memos{db}, db: db}
}

//go:embed migrations/*.sql
var migrations embed.FS

// schemaVersion is that of the tables, and of the records in them.
const schemaVersion = 1

// Check returns nil if the store exists and has this program's version. Otherwise it returns
// [ErrNoStore] or [store.ErrSchema].
func (s *Store) Check(ctx context.Context) error {
	return s.db.read(ctx, "checking the failure store", func(*tx) error { return nil })
}

// Migrate creates the store, or updates it to this version.
func (s *Store) Migrate(ctx context.Context) error {
	err := s.Check(ctx) // a role that may not create tables can still use a store that is there
	if !errors.Is(err, ErrNoStore) && !errors.Is(err, store.ErrSchema) {
		return err
	}
	files, _ := fs.Sub(migrations, "migrations") // the name is valid
	if err := s.db.Migrate(ctx, files); err != nil {
		return err
	}
	return s.Check(ctx)
}

type database struct {
	sqldb.DB
	scope *queueScope

	bodies *queueScope // see [Store.WithBodiesOf]

	sources *sourceCache
}

// There are two locks. Ingests are serialized, so that messages are numbered in the order of their commits. All other
// writes are serialized, too. So no count can be wrong and nobody can deadlock, as long as each transaction is short.
const (
	lockArrivals = "arrivals"
	lockStates   = "states"
)

func (d database) read(ctx context.Context, operation string, fn func(*tx) error) error {
	collecting := func(t *tx) error {
		t.unchecked = unchecked.In(ctx)
		t.sources = d.sources
		return fn(t)
	}
	return d.transact(collecting, func(run func(sqldb.Tx) error) error { return sqldb.Read(ctx, d.DB, operation, run) })
}

func (d database) write(ctx context.Context, operation string, fn func(*tx) error) error {
	return d.writeWithLock(ctx, lockStates, operation, fn)
}

func (d database) writeWithLock(ctx context.Context, lock, operation string, fn func(*tx) error) error {
	return d.transact(fn, func(run func(sqldb.Tx) error) error { return d.Write(ctx, operation, lock, run) })
}

// transact checks the version in each transaction, because a newer program may migrate the
// store while this one runs.
func (d database) transact(fn func(*tx) error, in func(func(sqldb.Tx) error) error) error {
	t := &tx{scope: d.scope, bodies: d.bodies, counters: map[string]int64{}}
	err := in(func(statements sqldb.Tx) error {
		var name string
		var n int64
		t.Tx = statements
		t.loadedRules = nil
		t.loadedSources = nil
		t.Each(`SELECT name, n, {now} FROM {counters}`, nil, sqlArgs{&name, &n, (*micros)(&t.now)}, func() { t.counters[name] = n })
		if have := t.counters["version"]; have != schemaVersion {
			return errorf(store.ErrSchema, "the failure store has version %d, and this program works with version %d: use the same Holdfast as the newest holdfast serve", have, schemaVersion)
		}
		if err := fn(t); t.recordErr == nil {
			return err
		}
		return t.recordErr
	})
	if len(t.counters) == 0 && errors.Is(err, store.ErrSchema) {
		return ErrNoStore
	}
	return err
}

// The counters. The others hand out ids, and are named after their table.
const (
	counterArrived     = "arrived"   // the number of the last message; changed under lockArrivals
	counterGrouped     = "grouped"   // the number up to which messages have a group and a state
	counterReread      = "reread"    // the number up to which they were read again
	counterRereadTo    = "reread_to" // and up to which they should be
	counterRemoved     = "removed"   // how many messages retention has removed
	counterExpiring    = "expiring"  // how many waiting messages it will remove soon
	counterSparedTo    = "spared_to" // the time before which it removes none of them
	counterServedAt    = "served_at" // when a server has last reported
	counterPlanSaves   = "steps"     // how often a plan, or what is known of its queues, was saved
	counterHideChanges = "hidings"   // how often the policy has changed what is hidden
)

// tx is a transaction, with the counters and the database's time at its start.
type tx struct {
	sqldb.Tx
	scope     *queueScope
	bodies    *queueScope
	unchecked *unchecked.Set // gets what a search cannot judge; may be nil
	counters  map[string]int64
	now       time.Time
	recordErr error // a record could not be read or written
	rescuing  bool  // in a damaged file, one wrong key could end a range early, without an error

	loadedRules   *storedRules   // see [tx.rules]
	loadedSources []placedSource // see [tx.knownSources]
	sources       *sourceCache   // nil in a write, which may be rolled back
}

// together calls functions whose queries may share round trips: see [sqldb.Together].
func (t *tx) together(fns ...func()) { sqldb.TogetherIn(t.Tx, fns...) }

// sqlArgs is the arguments of a statement, or the pointers for its columns.
type sqlArgs = []any

func (t *tx) setCounter(counter string, n int64) {
	t.counters[counter] = n
	t.Exec(`INSERT INTO {counters} (name, n) VALUES ($1, $2) ON CONFLICT (name) DO UPDATE SET n = excluded.n`, counter, n)
}

func (t *tx) nextID(table string) int64 {
	t.setCounter(table, t.counters[table]+1)
	return t.counters[table]
}

// seqIn returns the condition that seq is one of seqs, and appends its arguments. A batch mostly has consecutive
// numbers, and a range spares the database a lookup for each.
func (t *tx) seqIn(seqs []int64, args ...any) (string, sqlArgs) {
	consecutive := !t.rescuing && len(seqs) > 1 && oneOf(seqs[1]-seqs[0], 1, -1)
	for i := 2; i < len(seqs) && consecutive; i++ {
		consecutive = seqs[i]-seqs[i-1] == seqs[1]-seqs[0]
	}
	if consecutive {
		return fmt.Sprintf("seq BETWEEN $%d AND $%d", len(args)+1, len(args)+2), append(args, slices.Min(seqs), slices.Max(seqs))
	}
	return fmt.Sprintf("seq = ANY($%d)", len(args)+1), append(args, seqs)
}

// queryColumn returns the only column of a query.
func queryColumn[T any](t *tx, query string, args ...any) (all []T) {
	var v T
	t.Each(query, args, sqlArgs{&v}, func() { all = append(all, v) })
	return all
}

// queryValue returns the only value of a query, or zero.
func queryValue[T any](t *tx, query string, args ...any) (v T) {
	t.Each(query, args, sqlArgs{&v}, func() {})
	return v
}

// queryRecords returns the only column of a query, which is JSON. What no statement searches is
// kept that way.
func queryRecords[T any](t *tx, query string, args ...any) (all []*T) {
	for _, text := range queryColumn[string](t, query, args...) {
		v := new(T)
		if err := json.Unmarshal([]byte(text), v); err != nil {
			t.recordErr = fmt.Errorf("%w: a record of type %T is damaged: %w", store.ErrSchema, v, err)
			return nil
		}
		all = append(all, v)
	}
	return all
}

func (t *tx) encodeRecord(v any) string {
	text, err := json.Marshal(v)
	t.recordErr = errors.Join(t.recordErr, err)
	return string(text)
}

// micros scans a time. 0 is none.
type micros time.Time

func (m *micros) Scan(v any) error {
	n, _ := v.(int64)
	*m = micros(timeOf(n))
	return nil
}

func timeOf(micros int64) time.Time {
	if micros == 0 {
		return time.Time{}
	}
	return time.UnixMicro(micros).UTC()
}

func microsOf(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixMicro()
}

// The longest texts in columns and records, in bytes.
const (
	maxName = 128
	maxLine = 512
	maxNote = 4096
)

// sanitize makes untrusted text fit for a column.
func sanitize(text string, most int) string {
	return broker.CutText(store.Text(broker.CutText(text, most)), most)
}

// randomToken returns a word that nobody can guess.
func randomToken() string { return strings.ToLower(rand.Text()[:12]) }
