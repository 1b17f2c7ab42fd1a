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

// classError matches a sentinel such as [ErrInvalid] in errors.Is, but leaves the sentinel's words out of its text.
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

// New returns the failure store in a database. It does not contact the database, which may be down.
func New(in Database) *Store {
	return storeOn(database{DB: failuredb.New(in.FailureTables()), sources: &sourceCache{}})
}

func storeOn(db database) *Store {
	return &Store{Messages: Messages{db}, Groups: Groups{db}, Plans: Plans{db}, Memos: Memos{db.lasting()}, db: db}
}

// Lasting returns the store that has the states of queues, the sign-ins and the audit log. That is s itself, unless s
// is the temporary store of [Server.NewMirror]. Then it is the server's store, limited to the same queues as s.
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

// Migrate creates the store, or updates it to this version. Servers of older releases can keep running on it. If the
// database role may not create tables, a store that exists stays as it is: see [Status].MigrationPending.
func (s *Store) Migrate(ctx context.Context) error {
	files, _ := fs.Sub(migrations, "migrations") // the name is valid
	return s.db.Migrate(ctx, files)
}

// database runs transactions for one view of the store. The view says which queues the caller may see.
type database struct {
	failuredb.DB
	scope  *queueScope // the source queues whose messages the caller may see; nil for all
	bodies *queueScope // the source queues whose bodies the caller may read: see [Store.WithBodiesOf]

	// heldGroups are group ids that a filter may name although the store does not know them, because all their
	// messages are still held on the broker. It may be nil. A slice would keep programs from comparing a Store with ==.
	heldGroups *[]string

	sources *sourceCache // shared by all views

	ofServer *database // in the temporary store of [Server.NewMirror], the server's own; otherwise nil
}

// lasting returns the database of [Store.Lasting].
func (d database) lasting() database {
	if d.ofServer == nil {
		return d
	}
	lasting := *d.ofServer
	lasting.scope = d.scope
	lasting.bodies = d.bodies
	return lasting
}

// scoped adapts fn to package failuredb, and passes this view's limits on to the transaction.
func (d database) scoped(fn func(*tx) error) func(*failuredb.Tx) error {
	return func(t *failuredb.Tx) error {
		return fn(&tx{Tx: t, scope: d.scope, bodies: d.bodies, heldGroups: d.namedHeldGroups()})
	}
}

func (d database) read(ctx context.Context, operation string, fn func(*tx) error) error {
	prepareAndRun := func(t *tx) error {
		t.unchecked = unchecked.In(ctx)
		t.sources = d.sources
		return fn(t)
	}
	return d.Read(ctx, operation, d.scoped(prepareAndRun))
}

func (d database) write(ctx context.Context, operation string, fn func(*tx) error) error {
	return d.writeWithLock(ctx, failuredb.LockStates, operation, fn)
}

func (d database) writeWithLock(ctx context.Context, lock, operation string, fn func(*tx) error) error {
	return d.Write(ctx, operation, lock, d.scoped(fn))
}

// The names of counters, which every transaction loads into Counters. A counter that hands out ids has the name of its
// table, such as "plans".
const (
	counterArrived = failuredb.CounterArrived

	counterGrouped       = "grouped"   // the message number up to which all have a group and a state
	counterReread        = "reread"    // when stored messages are parsed again, the number that is reached
	counterRereadTo      = "reread_to" // the number at which that ends
	counterRemoved       = "removed"   // how many messages retention has removed
	counterExpiring      = "expiring"  // how many waiting messages it will remove soon
	counterSparedTo      = "spared_to" // the time before which it removes no waiting message
	counterServedAt      = failuredb.CounterServedAt
	counterPlanSaves     = "steps"          // how often a plan, or what is known of its queues, was saved
	counterSourceChanges = "source_changes" // how often a source queue or a replica has changed its state
	counterHideChanges   = "hidings"        // how often the policy has changed what is hidden
)

// tx is a transaction of a [database].
type tx struct {
	*failuredb.Tx
	scope     *queueScope    // as in [database]
	bodies    *queueScope    // as in [database]
	unchecked *unchecked.Set // collects the messages that a search cannot judge; may be nil
	rescuing  bool           // [Store.Rescue] is reading a damaged file

	heldGroups []string // as in [database]

	// These cache what the transaction has read.
	loadedRules   *storedRules   // see [tx.rules]
	loadedNames   resolve.Table  // see [tx.queueNames]
	loadedSources []placedSource // see [tx.knownSources]
	sources       *sourceCache   // outlasts the transaction, so it is nil in a write, which may be rolled back
}

// takesMessages reports whether a failure queue was ever registered for taking its messages. It is false if the store's
// servers have only watched queues.
func (t *tx) takesMessages() bool { return t.Counters["places"] > 0 }

// sqlArgs is the arguments of a statement, or the pointers into which its columns are scanned.
type sqlArgs = []any

// seqIn returns the SQL condition that the column seq is one of seqs, and args with the condition's arguments appended.
//
// A batch mostly has consecutive numbers, and a range saves the database a lookup for each. A rescue uses no range: in
// a damaged file, one wrong key could end it early, without an error.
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

// queryRecords decodes the only column of a query from JSON. The store keeps data in that form if no statement has to
// search it.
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

// micros scans a time that is stored as microseconds since 1970. 0 is the zero time.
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

// sanitize turns untrusted text into valid text for a column, of at most maxBytes.
func sanitize(text string, maxBytes int) string {
	return broker.CutText(store.Text(broker.CutText(text, maxBytes)), maxBytes)
}

// randomToken returns a word that nobody can guess.
func randomToken() string { return strings.ToLower(rand.Text()[:12]) }

func (d database) namedHeldGroups() []string {
	if d.heldGroups == nil {
		return nil
	}
	return *d.heldGroups
}
