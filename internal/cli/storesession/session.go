package storesession

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/consoleapi"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/cli/storebackend"
	"github.com/holdfast-mq/holdfast/internal/connection/settings"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
)

// ConfigureStoreHint tells the user how to name the failure store.
const ConfigureStoreHint = "run holdfast login with the address of your console, or set HOLDFAST_STORE to the database that serve uses, " +
	"such as postgres://user:password@host/database or sqlite:FILE"

// ErrNotConfigured means that no flag, variable or local file names a failure store.
var ErrNotConfigured = cmdutil.Usagef("which failure store? There is no ./%s: %s", app.LocalFile, ConfigureStoreHint)

var watchFile = strings.TrimPrefix(app.WatchStore, "sqlite:")

// Flags name the failure store.
type Flags struct {
	cmdutil.StoreFlags

	// OnlyStates is for a command that needs no stored messages, so the file of a serve that only watches will do.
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

// Session is an open failure store, with a snapshot of its status and the means to print it.
type Session struct {
	printer
	storebackend.Backend
	Snapshot storebackend.Snapshot
	Scope    BrokerScope
	Close    func()

	database *failures.Store    // nil for a console
	api      *consoleapi.Client // nil for a database
}

// Resolve finds the store's address. DATABASE_URL comes last, because it is often a service's own
// database.
func (f *Flags) Resolve(r *cmdutil.Runtime) (app.StoreConfig, error) {
	file, err := app.StoreIn(&settings.File{Name: r.FlagOrEnv("", cmdutil.ConfigVariables), Getenv: r.Getenv})
	if err != nil && f.URL == "" { // the next in line would be another store
		return app.StoreConfig{}, cmdutil.Usagef("the store in HOLDFAST_CONFIG cannot be read: %w", err)
	}
	url := r.FlagOrEnv(cmp.Or(f.URL, file.URL), cmdutil.StoreVariables[:1])
	if _, err := os.Stat(app.LocalFile); url == "" && err == nil {
		url = app.LocalStore
	}
	if url == "" {
		logins, err := consoleapi.LoadLogins(r.Getenv)
		if err != nil {
			return app.StoreConfig{}, err
		}
		url = logins.Current
	}
	url = r.FlagOrEnv(url, cmdutil.StoreVariables)
	if _, err := os.Stat(watchFile); url == "" && f.OnlyStates && err == nil {
		url = app.WatchStore
	}
	return app.StoreConfig{URL: url, Schema: cmp.Or(f.Schema, file.Schema), Prefix: cmp.Or(f.Prefix, file.Prefix), Existing: true}, nil
}

// IsSQLite reports whether url names a SQLite file.
func IsSQLite(url string) bool { return strings.HasPrefix(url, "sqlite:") }

// Open opens an existing store, and creates nothing. The caller closes the session.
func (f *Flags) Open(ctx context.Context, r *cmdutil.Runtime) (*Session, error) {
	at, err := f.Resolve(r)
	if err != nil {
		return nil, err
	}
	if at.URL == "" {
		return nil, ErrNotConfigured
	}
	if err := at.CheckForFailureStore(); err != nil {
		return nil, err
	}
	d := &Session{printer: printer{Runtime: r, flags: f.StoreFlags}, Close: func() {}}
	if err := d.connect(ctx, at); err != nil {
		return nil, err
	}
	if d.Snapshot, err = d.Status(ctx); err != nil {
		d.Close()
		return nil, err
	}
	r.UsePolicy(d.Snapshot.Policy)
	if err := r.UseSpellings(func() (resolve.Table, error) { return storebackend.QueueNames(ctx, d.Sources) }); err != nil {
		d.Close()
		return nil, err
	}
	d.Scope = BrokerScope{runtime: r, snapshot: &d.Snapshot, remote: d.Remote()}
	return d, nil
}

func (d *Session) connect(ctx context.Context, at app.StoreConfig) error {
	if !consoleapi.IsURL(at.URL) {
		db, err := d.OpenStore(ctx, at)
		if err != nil {
			return err
		}
		d.database = failures.New(db)
		d.Backend = storebackend.Local(d.database, d.Hiding)
		d.Close = db.Close
		return nil
	}
	if d.flags.Schema+d.flags.Prefix != "" { // they name another store than the console's
		return storebackend.NeedsDatabase("--schema or --prefix", "Leave them out")
	}
	api, err := consoleapi.Open(at.URL, d.Getenv)
	if err != nil {
		return err
	}
	d.api = api
	d.consoleURL = api.URL
	d.Backend = storebackend.Remote(api)
	return nil
}

// NoteConsole precedes a change, because a login from last week is easy to forget.
func (d *Session) NoteConsole() {
	if d.consoleURL != "" {
		d.Notef("this goes through the console at %s", d.consoleURL)
	}
}

// Database returns the store itself, for work that a console does not offer. Through a console it fails, and names
// the work and what to do instead, which may be empty.
func (d *Session) Database(work, instead string) (*failures.Store, error) {
	if d.database == nil {
		return nil, storebackend.NeedsDatabase(work, instead)
	}
	return d.database, nil
}

// RunE returns a cobra action that runs do with the store open.
func (f *Flags) RunE(r *cmdutil.Runtime, do func(ctx context.Context, d *Session, args []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		d, err := f.Open(cmd.Context(), r)
		if err != nil {
			return err
		}
		defer d.Close()
		return do(cmd.Context(), d, args)
	}
}

// ExactArgs checks the number of a command's operands. Like NoArgs, it does not quote them.
func ExactArgs(n int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) != n {
			return fmt.Errorf("type it as: %s", cmd.UseLine())
		}
		return nil
	}
}

// QueueNames lists the queues with waiting messages for shell completion. It returns nil on any error.
func (f *Flags) QueueNames(ctx context.Context, r *cmdutil.Runtime) (names []string) {
	d, err := f.Open(ctx, r)
	if err != nil {
		return nil
	}
	defer d.Close()
	for _, b := range d.Snapshot.Backlogs {
		names = append(names, b.Queue)
	}
	return names
}

// Remote reports whether the session goes through a console.
func (d *Session) Remote() bool { return d.consoleURL != "" }

// Ago goes by the database's clock, as the store does.
func (d *Session) Ago(t time.Time) string { return render.Age(t, d.Snapshot.At) + " ago" }
