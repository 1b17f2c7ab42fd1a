package failures

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
	"github.com/holdfast-mq/holdfast/internal/database/sqldb"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/message/formats"
	"github.com/holdfast-mq/holdfast/internal/rules/unchecked"
	"github.com/holdfast-mq/holdfast/store"
)

// This file opens a [Store], and has the transactions ([tx]) in which all of the package reads and writes it.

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

// Durable returns the store that has the states of queues, the sign-ins and the audit log. That is s itself, unless s
// is the temporary store of [Server.NewMirror]. Then it is the server's store, limited to the same queues as s.
func (s *Store) Durable() *Store {
	if s.db.serverDB == nil {
		return s
	}
	return storeOn(s.db.lasting())
}

// WithFormats is for the holdfast command. It returns a view of s whose messages have f as their
// [broker.Message].Formats.
func (s *Store) WithFormats(f *formats.Formats) *Store {
	db := s.db
	db.formats = f
	return storeOn(db)
}

// Check returns nil if the store exists and has this program's version. Otherwise it returns
// [ErrNoStore] or [store.ErrSchema].
func (s *Store) Check(ctx context.Context) error { return s.db.Check(ctx) }

// randomToken returns a word that nobody can guess.
func randomToken() string { return strings.ToLower(rand.Text()[:12]) }

// database runs transactions for one view of the store. The view says which queues the caller may see.
type database struct {
	failuredb.DB
	scope  *queueScope // the source queues whose messages the caller may see; nil for all
	bodies *queueScope // the source queues whose bodies the caller may read: see [Store.WithBodiesOf]

	// heldGroups are group ids that a filter may name although the store does not know them, because all their messages
	// are still held on the broker. It may be nil.
	heldGroups []string

	tracker Tracker          // see [Store.WithTracker]
	formats *formats.Formats // see [Store.WithFormats]

	sources *sourceCache // shared by all views

	serverDB *database // in the temporary store of [Server.NewMirror], the server's database; otherwise nil
}

// lasting returns the database of [Store.Durable].
func (d database) lasting() database {
	if d.serverDB == nil {
		return d
	}
	lasting := *d.serverDB
	lasting.scope = d.scope
	lasting.bodies = d.bodies
	return lasting
}

// scoped adapts fn to package failuredb, and passes this view's limits on to the transaction.
func (d database) scoped(fn func(*tx) error) func(*failuredb.Tx) error {
	return func(inner *failuredb.Tx) error {
		t := &tx{Tx: inner, bodies: d.bodies, heldGroups: d.heldGroups, formats: d.formats}
		t.scope = d.scope.withNames(t)
		return fn(t)
	}
}

func (d database) read(ctx context.Context, operation string, fn func(*tx) error) error {
	prepareAndRun := func(t *tx) error {
		t.unchecked = d.tracker.Unchecked
		t.progress = d.tracker.Progress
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

// tx is a transaction of a [database].
type tx struct {
	*failuredb.Tx
	scope     *queueScope       // as in [database]
	bodies    *queueScope       // as in [database]
	unchecked *unchecked.Set    // collects the messages that a search cannot judge; may be nil
	progress  func(percent int) // see [Tracker]; may be nil
	rescuing  bool              // [Store.Rescue] is reading a damaged file

	heldGroups []string         // as in [database]
	formats    *formats.Formats // as in [database]

	// These cache what the transaction has read.
	loadedRules   *storedRules   // see [tx.rules]
	loadedNames   resolve.Table  // see [tx.queueNames]
	loadedSources []placedSource // see [tx.knownSources]
	sources       *sourceCache   // shared between reads; nil in a write, whose changes may be rolled back
}

// takesMessages reports whether a failure queue was ever registered for taking its messages. It is false if the store's
// servers have only watched queues.
func (t *tx) takesMessages() bool { return t.Counters["places"] > 0 }

// The names of counters, which every transaction loads into Counters. A counter that hands out ids has the name of its
// table, such as "plans".
const (
	counterArrived = failuredb.CounterArrived

	counterGrouped       = "grouped"   // the message number up to which all have a group and a state
	counterReread        = "reread"    // how far a [Store.Reread] has got, as a message number
	counterRereadTo      = "reread_to" // the number at which that reread ends
	counterRemoved       = "removed"   // how many messages were removed, as by retention or an erasure
	counterExpiring      = "expiring"  // how many waiting messages retention will remove soon
	counterSparedTo      = "spared_to" // the time before which retention removes no waiting message
	counterServedAt      = failuredb.CounterServedAt
	counterPlanSaves     = "steps"          // how often a plan, or what is known of its queues, was saved
	counterSourceChanges = "source_changes" // how often a source queue or a replica has changed its state
	counterHideChanges   = "hidings"        // how often the policy has changed what is hidden
)

// This section has helpers for queries, and for the values in their columns. A query returns no error: a failure is
// recorded in the transaction, which then rolls back and returns it.

// sqlArgs is the arguments of a statement, or the pointers into which its columns are scanned.
type sqlArgs = []any

// seqIn returns the SQL condition that the column seq is one of seqs, and args with the condition's arguments appended.
//
// A batch mostly has consecutive numbers, and a range saves the database a lookup for each. A rescue uses no range: in
// a damaged file, one wrong key could end it early, without an error.
func (t *tx) seqIn(seqs []int64, args ...any) (string, sqlArgs) {
	if !t.rescuing && areConsecutive(seqs) {
		return fmt.Sprintf("seq BETWEEN $%d AND $%d", len(args)+1, len(args)+2), append(args, slices.Min(seqs), slices.Max(seqs))
	}
	return fmt.Sprintf("seq = ANY($%d)", len(args)+1), append(args, seqs)
}

// areConsecutive reports whether there are several numbers, and they count up or down in steps of one.
func areConsecutive(seqs []int64) bool {
	if len(seqs) < 2 {
		return false
	}
	step := seqs[1] - seqs[0]
	for i := 2; i < len(seqs); i++ {
		if seqs[i]-seqs[i-1] != step {
			return false
		}
	}
	return oneOf(step, 1, -1)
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
	valid := store.Text(broker.CutText(text, maxBytes))
	return broker.CutText(valid, maxBytes) // replacing invalid bytes can lengthen it
}

// storedRules is the policy and the teams, as one transaction sees them.
type storedRules struct {
	policy       Policy
	teams        *teamsRecord      // shared between transactions, so never changed
	names        resolve.Table     // the spellings of queues, by which teams are matched; nil without teams
	teamBySource map[Source]string // caches the results of [tx.teamOf]
}

// rules returns the policy and the teams. Its first call in a transaction makes a query, so that call must not be
// within a callback of [sqldb.Tx.Each].
func (t *tx) rules() *storedRules {
	if t.loadedRules != nil {
		return t.loadedRules
	}
	r := &storedRules{teams: &teamsRecord{}, teamBySource: map[Source]string{}}
	texts := t.SettingTexts(failuredb.SettingPolicy, failuredb.SettingTeams)
	if text, isStored := texts[failuredb.SettingPolicy]; isStored {
		t.failIfDamaged(failuredb.SettingPolicy, json.Unmarshal([]byte(text), &r.policy))
	}
	if text, isStored := texts[failuredb.SettingTeams]; isStored {
		decoded, err := decodeTeams(text)
		if err == nil {
			r.teams = decoded
			r.names = t.queueNames()
		}
		t.failIfDamaged(failuredb.SettingTeams, err)
	}
	r.policy = r.policy.withDefaults()
	r.policy.Teams = r.teams.Teams
	t.loadedRules = r
	return r
}

// failIfDamaged fails the transaction if err, from decoding a stored record, is not nil.
func (t *tx) failIfDamaged(setting string, err error) {
	if err != nil {
		t.Fail(fmt.Errorf("%w: the record %q is damaged: %s", store.ErrSchema, setting, err.Error()))
	}
}

// loadSettings decodes those of the settings that exist from JSON, and returns them by name.
func loadSettings[T any](t *tx, names ...string) map[string]T {
	all := map[string]T{}
	for name, text := range t.SettingTexts(names...) {
		var record T
		t.failIfDamaged(name, json.Unmarshal([]byte(text), &record))
		all[name] = record
	}
	return all
}
