package cli

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/settings"
)

const nameTheStore = "set HOLDFAST_STORE to the database that serve uses, such as postgres://user:password@host/database or sqlite:FILE"

var errWhichStore = usagef("which failure store? There is no ./%s: %s", app.LocalFile, nameTheStore)

// deskFlags name the failure store.
type deskFlags struct{ storeFlags }

func (f *deskFlags) add(cmd *cobra.Command) {
	f.storeFlags.add(cmd)
	cmd.PersistentFlags().Lookup("store").Usage = "`URL` of the failure store (postgres://… or sqlite:FILE); default the one in $HOLDFAST_CONFIG, else $HOLDFAST_STORE, else ./" + app.LocalFile + ", else $DATABASE_URL"
}

// desk is an open failure store, and the screen that shows it.
type desk struct {
	*root
	*failures.Store
	flags  storeFlags
	status failures.Status
	close  func()
}

// address has DATABASE_URL last, because that is often a service's own database.
func (f *deskFlags) address(r *root) (app.StoreConfig, error) {
	file, err := app.StoreIn(&settings.File{Name: r.urlFrom("", configVariables), Getenv: r.Getenv})
	if err != nil && f.url == "" { // the next in line would be another store
		return app.StoreConfig{}, usagef("the store in HOLDFAST_CONFIG cannot be read: %w", err)
	}
	url := r.urlFrom(cmp.Or(f.url, file.URL), storeVariables[:1])
	if _, err := os.Stat(app.LocalFile); url == "" && err == nil {
		url = app.LocalStore
	}
	return app.StoreConfig{URL: r.urlFrom(url, storeVariables), Schema: cmp.Or(f.schema, file.Schema), Prefix: cmp.Or(f.prefix, file.Prefix), Existing: true}, nil
}

func isFile(url string) bool { return strings.HasPrefix(url, "sqlite:") }

// open creates nothing.
func (f *deskFlags) open(ctx context.Context, r *root) (*desk, error) {
	at, err := f.address(r)
	if err != nil {
		return nil, err
	}
	if at.URL == "" {
		return nil, errWhichStore
	}
	db, err := r.OpenStore(ctx, at)
	if err != nil {
		return nil, err
	}
	d := &desk{root: r, Store: failures.New(db), flags: f.storeFlags, close: db.Close}
	if d.status, err = d.Status(ctx); err != nil {
		db.Close()
		return nil, err
	}
	return d, nil
}

// run makes the body of a command that needs the store.
func (f *deskFlags) run(r *root, do func(ctx context.Context, d *desk, args []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		d, err := f.open(cmd.Context(), r)
		if err != nil {
			return err
		}
		defer d.close()
		return do(cmd.Context(), d, args)
	}
}

// operands checks the number of a command's operands. Like noArgs, it does not quote them.
func operands(n int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) != n {
			return fmt.Errorf("type it as: %s", cmd.UseLine())
		}
		return nil
	}
}

func (f *deskFlags) queueNames(ctx context.Context, r *root) (names []string) {
	d, err := f.open(ctx, r)
	if err != nil {
		return nil
	}
	defer d.close()
	for _, b := range d.status.Backlogs {
		names = append(names, b.Queue)
	}
	return names
}
