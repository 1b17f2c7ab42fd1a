package app

import (
	"context"
	"fmt"
	"io/fs"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/connection/address"
	"github.com/holdfast-mq/holdfast/internal/database/sqldb"
	"github.com/holdfast-mq/holdfast/store"
	"github.com/holdfast-mq/holdfast/store/mysql"
)

// IsMySQL reports whether the database is MySQL or MariaDB.
func (c StoreConfig) IsMySQL() bool { return address.IsMySQL(c.URL) }

// CheckForFailureStore refuses a database that cannot have a failure store, without connecting. The error is a
// [failures.ErrNoStore].
func (c StoreConfig) CheckForFailureStore() error {
	if c.IsMySQL() {
		return noFailureStoreError{}
	}
	return nil
}

type noFailureStoreError struct{}

func (noFailureStoreError) Error() string {
	return "the failure store cannot be in MySQL or MariaDB: give it a database of its own, as " + failureStoreForms
}

func (noFailureStoreError) Unwrap() error { return failures.ErrNoStore }

func (c StoreConfig) mysql() (storeBackend, error) {
	if c.Schema != "" {
		return storeBackend{}, fmt.Errorf("%w: on MySQL the tables are in the URL's database: name them by a prefix, not a schema", store.ErrConfig)
	}
	layout := mysql.Layout{Prefix: c.Prefix}
	return storeBackend{
		open: func(ctx context.Context) (Store, error) {
			s, err := mysql.Open(ctx, mysql.Config{URL: address.MySQL(c.URL), Layout: layout, Credentials: databaseCredentials(c.URL)})
			if err != nil {
				return nil, err
			}
			return mysqlStore{s}, nil
		},
		script: func(down bool) (string, error) { return mysql.Script(layout, down) },
	}, nil
}

// mysqlStore makes a MySQL database a [Store], although MySQL cannot hold the failure store. Its failure tables answer
// each call with [failures.ErrNoStore], so callers treat it like any database in which none was created.
type mysqlStore struct{ *mysql.Store }

func (mysqlStore) FailureTables() sqldb.DB { return noFailureTables{} }

type noFailureTables struct{}

func (noFailureTables) Migrate(context.Context, fs.FS, []string, func(sqldb.Tx) error) error {
	return noFailureStoreError{}
}

func (noFailureTables) Verify(context.Context) error { return noFailureStoreError{} }

func (noFailureTables) Read(context.Context, string, func(sqldb.Tx) error) error {
	return noFailureStoreError{}
}

func (noFailureTables) Write(context.Context, string, string, func(sqldb.Tx) error) error {
	return noFailureStoreError{}
}
