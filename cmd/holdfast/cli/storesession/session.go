package storesession

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/consoleapi"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storebackend"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/connection/settings"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
)

// ConfigureStoreHint tells the user how to name the failure store.
const ConfigureStoreHint = "run holdfast login with the address of your console, or set HOLDFAST_STORE to the database that serve uses, " +
	"such as postgres://user:password@host/database or sqlite:FILE"

// ErrNotConfigured means that no flag, variable or local file names a failure store.
var ErrNotConfigured = cmdutil.Usagef("which failure store? There is no ./%s: %s", app.LocalFile, ConfigureStoreHint)

// watchFile is the SQLite file of a holdfast serve that only watches queues, and stores no messages.
var watchFile = strings.TrimPrefix(app.WatchStore, "sqlite:")

// Flags name the failure store.
type Flags struct {
	cmdutil.StoreFlags

	// OnlyStates says that the command needs only the states of queues, and no stored messages. It can then also use
	// the database of a serve that only watches.
	OnlyStates bool
}

// Add registers the flags on cmd and all commands below it.
func (f *Flags) Add(cmd *cobra.Command) {
	f.StoreFlags.Add(cmd)
	store := cmd.PersistentFlags().Lookup("store")
	store.Usage = "`URL` of the failure store (postgres://…, sqlite:FILE or a console's https://…); default the one in $HOLDFAST_CONFIG, else $HOLDFAST_STORE, else ./" + app.LocalFile + ", else your login, else $DATABASE_URL"
	if f.OnlyStates {
		store.Usage += ", else ./" + watchFile
	}
}

// Session is an open failure store, with a snapshot of its status and the means to print it. It reaches the store
// either directly, in its database, or through the HTTP API of a console, Holdfast's web interface.
type Session struct {
	printer
	storebackend.Backend
	Snapshot storebackend.Snapshot // taken by Open; a command that waits for a plan refreshes it
	Scope    BrokerScope           // which of the store's queues are on the command's broker
	Close    func()

	database *failures.Store    // nil for a console
	api      *consoleapi.Client // nil for a database
}

// Resolve finds the store's address, in the order that the help of --store gives. DATABASE_URL comes late, because it
// is often a service's own database. The URL is empty if nothing names a store.
func (f *Flags) Resolve(r *cmdutil.Runtime) (app.StoreConfig, error) {
	fromFile, err := app.StoreIn(&settings.File{Name: r.FlagOrEnv("", cmdutil.ConfigVariables), Getenv: r.Getenv})
	if err != nil && f.URL == "" { // falling back on the next source might open a different store
		return app.StoreConfig{}, cmdutil.Usagef("the store in HOLDFAST_CONFIG cannot be read: %w", err)
	}
	onlyHoldfastStore := cmdutil.StoreVariables[:1] // the variables are HOLDFAST_STORE and DATABASE_URL
	url := r.FlagOrEnv(cmp.Or(f.URL, fromFile.URL), onlyHoldfastStore)
	if url == "" && fileExists(app.LocalFile) {
		url = app.LocalStore
	}
	if url == "" {
		logins, err := consoleapi.LoadLogins(r.Getenv)
		if err != nil {
			return app.StoreConfig{}, err
		}
		url = logins.Current
	}
	url = r.FlagOrEnv(url, cmdutil.StoreVariables) // now with DATABASE_URL
	if url == "" && f.OnlyStates && fileExists(watchFile) {
		url = app.WatchStore
	}
	return app.StoreConfig{
		URL: url, Schema: cmp.Or(f.Schema, fromFile.Schema), Prefix: cmp.Or(f.Prefix, fromFile.Prefix),
		Existing: true, // refuse a missing SQLite file, instead of creating an empty one
	}, nil
}

func fileExists(name string) bool {
	_, err := os.Stat(name)
	return err == nil
}

// IsSQLite reports whether url names a SQLite file.
func IsSQLite(url string) bool { return strings.HasPrefix(url, "sqlite:") }

// Connect is [Flags.Open] without reading the store, so the session has no Snapshot and no Scope.
func (f *Flags) Connect(ctx context.Context, r *cmdutil.Runtime) (*Session, error) {
	config, err := f.Resolve(r)
	if err != nil {
		return nil, err
	}
	if config.URL == "" {
		return nil, ErrNotConfigured
	}
	if err := config.CheckForFailureStore(); err != nil {
		return nil, err
	}
	s := &Session{printer: printer{Runtime: r, flags: f.StoreFlags}, Close: func() {}}
	if err := s.connect(ctx, config); err != nil {
		return nil, err
	}
	return s, nil
}

// Open opens an existing store, and creates nothing. The caller closes the session.
func (f *Flags) Open(ctx context.Context, r *cmdutil.Runtime) (*Session, error) {
	s, err := f.Connect(ctx, r)
	if err != nil {
		return nil, err
	}
	if s.Snapshot, err = s.Status(ctx); err != nil {
		s.Close()
		return nil, err
	}
	// The store's policy says which values to hide, and the command's output must obey it too. Its rules name queues,
	// and one queue can have several spellings, such as a name and a URL.
	r.UsePolicy(s.Snapshot.Policy)
	if err := r.UseSpellings(func() (resolve.Table, error) { return storebackend.QueueNames(ctx, s.Sources) }); err != nil {
		s.Close()
		return nil, err
	}
	s.Scope = BrokerScope{runtime: r, snapshot: &s.Snapshot, remote: s.Remote()}
	return s, nil
}

func (s *Session) connect(ctx context.Context, config app.StoreConfig) error {
	if !consoleapi.IsURL(config.URL) {
		db, err := s.OpenStore(ctx, config)
		if err != nil {
			return err
		}
		s.database = failures.New(db).WithFormats(s.Formats)
		s.Backend = storebackend.Local(s.database, s.Formats, s.Hiding)
		s.Close = db.Close
		return nil
	}
	if s.flags.Schema != "" || s.flags.Prefix != "" { // they name another store than the console's
		return storebackend.NeedsDatabase("--schema or --prefix", "Leave them out")
	}
	api, err := consoleapi.Open(config.URL, s.Getenv)
	if err != nil {
		return err
	}
	api.Formats = s.Formats
	s.api = api
	s.consoleURL = api.URL
	s.Backend = storebackend.Remote(api)
	return nil
}

// NoteConsole says which console the command uses, if any. Call it before a change, because a login from last week is
// easy to forget.
func (s *Session) NoteConsole() {
	if s.consoleURL != "" {
		s.Notef("this goes through the console at %s", s.consoleURL)
	}
}

// Database returns the store itself, for work that a console does not offer. If the session goes through a console, it
// returns an error that names the work, and says what to do instead, unless that is empty.
func (s *Session) Database(work, instead string) (*failures.Store, error) {
	if s.database == nil {
		return nil, storebackend.NeedsDatabase(work, instead)
	}
	return s.database, nil
}

// RunE returns a cobra action that runs do with the store open.
func (f *Flags) RunE(r *cmdutil.Runtime, do func(ctx context.Context, s *Session, args []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		s, err := f.Open(cmd.Context(), r)
		if err != nil {
			return err
		}
		defer s.Close()
		return do(cmd.Context(), s, args)
	}
}

// ExactArgs checks the number of a command's operands. Its error does not quote them, because one may be a URL with a
// password.
func ExactArgs(n int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) != n {
			return fmt.Errorf("type it as: %s", cmd.UseLine())
		}
		return nil
	}
}

// QueueNames lists the queues that have failed messages in the store, for shell completion. It returns nil on any
// error.
func (f *Flags) QueueNames(ctx context.Context, r *cmdutil.Runtime) (names []string) {
	s, err := f.Open(ctx, r)
	if err != nil {
		return nil
	}
	defer s.Close()
	for _, b := range s.Snapshot.Backlogs {
		names = append(names, b.Queue)
	}
	return names
}

// Remote reports whether the session goes through a console.
func (s *Session) Remote() bool { return s.consoleURL != "" }

// Ago returns a text such as "5m ago". It goes by the database's clock, as the store does.
func (s *Session) Ago(t time.Time) string { return render.Age(t, s.Snapshot.At) + " ago" }
