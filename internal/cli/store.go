package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/store"
)

// storeFlags say which database, and how its tables are named.
type storeFlags struct {
	url    string
	schema string
	prefix string
}

// add puts the flags on cmd and on all below it.
func (f *storeFlags) add(cmd *cobra.Command) {
	flags := cmd.PersistentFlags()
	flags.StringVar(&f.url, "store", "", "database `URL` (postgres://… or sqlite:FILE); default $HOLDFAST_STORE, else $DATABASE_URL. Prefer the variable: other users can see flags")
	flags.StringVar(&f.schema, "schema", "", "`SCHEMA` of the tables; default holdfast. SQLite has none")
	flags.StringVar(&f.prefix, "prefix", "", "prefix of the names of the tables")
}

func (f *storeFlags) config(r *root) (app.StoreConfig, error) {
	url := r.urlFrom(f.url, storeVariables)
	if url == "" {
		return app.StoreConfig{}, usagef("which database? Set HOLDFAST_STORE (or DATABASE_URL), such as postgres://user:password@host/database or sqlite:FILE")
	}
	return app.StoreConfig{URL: url, Schema: f.schema, Prefix: f.prefix}, nil
}

// open opens the database for as long as do runs, whatever its tables are.
func (f *storeFlags) open(ctx context.Context, r *root, do func(app.Store) error) error {
	cfg, err := f.config(r)
	if err != nil {
		return err
	}
	s, err := r.OpenStore(ctx, cfg)
	if err != nil {
		return err
	}
	// What a verb did is committed before it returns.
	defer s.Close()
	return do(s)
}

// withTables does the same after it has proven that the tables are as
// expected.
func (f *storeFlags) withTables(ctx context.Context, r *root, do func(app.Store) error) error {
	return f.open(ctx, r, func(s app.Store) error {
		if err := s.Check(ctx); err != nil && !is(err, store.ErrNoRelay) { // each statement names the grants that it lacks
			return err
		}
		return do(s)
	})
}
