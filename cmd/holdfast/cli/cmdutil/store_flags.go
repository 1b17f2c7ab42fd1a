package cmdutil

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/store"
)

// StoreFlags say which database, and how its tables are named.
type StoreFlags struct {
	URL    string
	Schema string
	Prefix string
}

// Add registers --store, --schema and --prefix for cmd and its subcommands.
func (f *StoreFlags) Add(cmd *cobra.Command) {
	flags := cmd.PersistentFlags()
	flags.StringVar(&f.URL, "store", "", "database `URL` (postgres://…, mysql://… or sqlite:FILE); default $HOLDFAST_STORE, else $DATABASE_URL. Prefer the variable: other users can see flags")
	flags.StringVar(&f.Schema, "schema", "", "`SCHEMA` of the tables; default holdfast. Only on PostgreSQL")
	flags.StringVar(&f.Prefix, "prefix", "", "prefix of the names of the tables")
}

// Config returns the database that the flags or the environment name.
func (f *StoreFlags) Config(r *Runtime) (app.StoreConfig, error) {
	url := r.FlagOrEnv(f.URL, StoreVariables)
	if url == "" {
		return app.StoreConfig{}, Usagef("which database? Set HOLDFAST_STORE (or DATABASE_URL), such as postgres://user:password@host/database, mysql://… or sqlite:FILE")
	}
	return app.StoreConfig{URL: url, Schema: f.Schema, Prefix: f.Prefix}, nil
}

// Guessed reports whether the user has given neither HOLDFAST_STORE nor one of the flags. A database can then only come
// from DATABASE_URL, which may be meant for another program.
func (f *StoreFlags) Guessed(r *Runtime) bool {
	ownVariable := StoreVariables[:1] // without DATABASE_URL
	return r.FlagOrEnv(f.URL, ownVariable) == "" && f.Schema == "" && f.Prefix == ""
}

// WithStore opens the database while do runs. It does not check the tables.
func (f *StoreFlags) WithStore(ctx context.Context, r *Runtime, do func(app.Store) error) error {
	cfg, err := f.Config(r)
	if err != nil {
		return err
	}
	s, err := r.OpenStore(ctx, cfg)
	if err != nil {
		return err
	}
	// do has committed its work when it returns, so closing cannot lose any.
	defer s.Close()
	return do(s)
}

// WithTables is like WithStore, but first checks that the tables are as expected.
func (f *StoreFlags) WithTables(ctx context.Context, r *Runtime, do func(app.Store) error) error {
	return f.WithStore(ctx, r, func(s app.Store) error {
		// ErrNoRelay means that the tables are right, but this login could not run the outbox's relay. It may still
		// suffice for this command. If it does not, the statement that fails names the missing grant.
		if err := s.Check(ctx); err != nil && !IsAny(err, store.ErrNoRelay) {
			return err
		}
		return do(s)
	})
}
