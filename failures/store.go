package failures

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
	"github.com/holdfast-mq/holdfast/internal/database/sqldb"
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

// Check returns nil if the store exists and has this program's version. Otherwise it returns
// [ErrNoStore] or [store.ErrSchema].
func (s *Store) Check(ctx context.Context) error { return s.db.Check(ctx) }

// randomToken returns a word that nobody can guess.
func randomToken() string { return strings.ToLower(rand.Text()[:12]) }
