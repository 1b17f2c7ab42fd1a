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
	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/rules/unchecked"
	"github.com/holdfast-mq/holdfast/internal/sqldb"
	"github.com/holdfast-mq/holdfast/store"
)

// Operations return these errors, and wrap those of package store.
var (
	// ErrNoStore: the database has no failure store.
	ErrNoStore = failuredb.ErrNoStore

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
	return storeOn(database{DB: failuredb.New(in.FailureTables()), sources: &sourceCache{}})
}

func storeOn(db database) *Store {
	return &Store{Messages: Messages{db}, Groups: Groups{db}, Plans: Plans{db}, Memos: Memos{db.lasting()}, db: db}
}

// Lasting returns the store that has the states of queues, the sign-ins and the audit log. That is s itself, unless s
// comes from [Server.NewMirror].
func (s *Store) Lasting() *Store {
	if s.db.ofServer == nil {
		return s
	}
	return storeOn(s.db.lasting())
}

//go:embed migrations/*.sql
var migrations embed.FS

// Check returns nil if the store exists and has this program's version. Otherwise it returns
// [ErrNoStore] or [store.ErrSchema].
func (s *Store) Check(ctx context.Context) error { return s.db.Check(ctx) }

// Migrate creates the store, or updates it to this version. Older servers keep running beside it. If the role may not
// create tables, a store that exists stays as it is: see [Status].MigrationPending.
func (s *Store) Migrate(ctx context.Context) error {
	files, _ := fs.Sub(migrations, "migrations") // the name is valid
	return s.db.Migrate(ctx, files)
}

// database is the part of the store that a caller may see.
type database struct {
	failuredb.DB
	scope *queueScope

	bodies *queueScope // see [Store.WithBodiesOf]

	// A filter may name heldGroups although the store does not know them. It is a pointer, which may be nil, because
	// released programs may compare a Store.
	heldGroups *[]string

	sources *sourceCache

	ofServer *database // see [Store.Lasting]
}

func (d database) lasting() database {
	if d.ofServer == nil {
		return d
	}
	lasting := *d.ofServer
	lasting.scope = d.scope
	lasting.bodies = d.bodies
	return lasting
}

func (d database) scoped(fn func(*tx) error) func(*failuredb.Tx) error {
	return func(t *failuredb.Tx) error {
		return fn(&tx{Tx: t, scope: d.scope, bodies: d.bodies, heldGroups: d.namedHeldGroups()})
	}
}

func (d database) read(ctx context.Context, operation string, fn func(*tx) error) error {
	collecting := func(t *tx) error {
		t.unchecked = unchecked.In(ctx)
		t.sources = d.sources
		return fn(t)
	}
	return d.Read(ctx, operation, d.scoped(collecting))
}

func (d database) write(ctx context.Context, operation string, fn func(*tx) error) error {
	return d.writeWithLock(ctx, failuredb.LockStates, operation, fn)
}

func (d database) writeWithLock(ctx context.Context, lock, operation string, fn func(*tx) error) error {
	return d.Write(ctx, operation, lock, d.scoped(fn))
}

// The counters. The others hand out ids, and are named after their table.
const (
	counterArrived = failuredb.CounterArrived

	counterGrouped       = "grouped"   // the number up to which messages have a group and a state
	counterReread        = "reread"    // the number up to which they were read again
	counterRereadTo      = "reread_to" // and up to which they should be
	counterRemoved       = "removed"   // how many messages retention has removed
	counterExpiring      = "expiring"  // how many waiting messages it will remove soon
	counterSparedTo      = "spared_to" // the time before which it removes none of them
	counterServedAt      = failuredb.CounterServedAt
	counterPlanSaves     = "steps"          // how often a plan, or what is known of its queues, was saved
	counterSourceChanges = "source_changes" // how often a source queue or a replica has changed its state
	counterHideChanges   = "hidings"        // how often the policy has changed what is hidden
)

// tx is a transaction of a [database].
type tx struct {
	*failuredb.Tx
	scope     *queueScope
	bodies    *queueScope
	unchecked *unchecked.Set // gets what a search cannot judge; may be nil
	rescuing  bool           // in a damaged file, one wrong key could end a range early, without an error

	heldGroups []string // as in [database]

	loadedRules   *storedRules   // see [tx.rules]
	loadedNames   resolve.Table  // see [tx.queueNames]
	loadedSources []placedSource // see [tx.knownSources]
	sources       *sourceCache   // nil in a write, which may be rolled back
}

// takesMessages is false for the store of a serve that has only ever watched.
func (t *tx) takesMessages() bool { return t.Counters["places"] > 0 }

// sqlArgs is the arguments of a statement, or the pointers for its columns.
type sqlArgs = []any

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
			t.Fail(fmt.Errorf("%w: a record of type %T is damaged: %w", store.ErrSchema, v, err))
			return nil
		}
		all = append(all, v)
	}
	return all
}

// micros scans a time. 0 is none.
type micros = failuredb.Micros

func timeOf(micros int64) time.Time { return failuredb.TimeOf(micros) }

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

func (d database) namedHeldGroups() []string {
	if d.heldGroups == nil {
		return nil
	}
	return *d.heldGroups
}
