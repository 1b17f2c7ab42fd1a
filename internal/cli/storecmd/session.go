package storecmd

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/internal/settings"
)

// ConfigureStoreHint tells the user how to name the failure store.
const ConfigureStoreHint = "set HOLDFAST_STORE to the database that serve uses, such as postgres://user:password@host/database or sqlite:FILE"

// ErrNotConfigured means that no flag, variable or local file names a failure store.
var ErrNotConfigured = cmdutil.Usagef("which failure store? There is no ./%s: %s", app.LocalFile, ConfigureStoreHint)

// Flags name the failure store.
type Flags struct{ cmdutil.StoreFlags }

// Add registers the flags on cmd and all commands below it.
func (f *Flags) Add(cmd *cobra.Command) {
	f.StoreFlags.Add(cmd)
	cmd.PersistentFlags().Lookup("store").Usage = "`URL` of the failure store (postgres://… or sqlite:FILE); default the one in $HOLDFAST_CONFIG, else $HOLDFAST_STORE, else ./" + app.LocalFile + ", else $DATABASE_URL"
}

// Session is an open failure store, with a snapshot of its status and the means to print it.
type Session struct {
	*cmdutil.Runtime
	*failures.Store
	flags    cmdutil.StoreFlags
	Snapshot failures.Status
	Close    func()

	// MarkedBroker is the name of a stored broker whose mark the command has seen on its own.
	MarkedBroker string
	brokerID     queues.BrokerID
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
	return app.StoreConfig{URL: r.FlagOrEnv(url, cmdutil.StoreVariables), Schema: cmp.Or(f.Schema, file.Schema), Prefix: cmp.Or(f.Prefix, file.Prefix), Existing: true}, nil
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
	db, err := r.OpenStore(ctx, at)
	if err != nil {
		return nil, err
	}
	d := &Session{Runtime: r, Store: failures.New(db), flags: f.StoreFlags, Close: db.Close}
	if d.Snapshot, err = d.Status(ctx); err != nil {
		db.Close()
		return nil, err
	}
	return d, nil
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

// exactArgs checks the number of a command's operands. Like NoArgs, it does not quote them.
func exactArgs(n int) cobra.PositionalArgs {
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
