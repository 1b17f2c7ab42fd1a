package cli

import (
	"context"
	"errors"
	"testing"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
)

const unusedMySQL = "://u:secret@127.0.0.1:1/shop"

// newMySQLFixture fails the test if a command opens a database.
func newMySQLFixture(t *testing.T, variable, scheme string) *storeFixture {
	o := newStoreFixture(t)
	delete(o.vars, "HOLDFAST_STORE")
	o.vars[variable] = scheme + unusedMySQL
	o.env.OpenStore = func(context.Context, app.StoreConfig) (app.Store, error) {
		t.Error("a command has opened the database")
		return nil, errors.ErrUnsupported
	}
	return o
}

func TestMySQL_is_refused_as_a_failure_store(t *testing.T) {
	for variable, scheme := range map[string]string{"HOLDFAST_STORE": "mysql", "DATABASE_URL": "mariadb+pymysql"} {
		t.Run(variable, func(t *testing.T) {
			o := newMySQLFixture(t, variable, scheme)
			for _, line := range []string{"groups", "messages", "store migrate", "serve --ingest orders --check"} {
				o.runLine(line, cmdutil.ExitUsage, "the failure store cannot be in MySQL or MariaDB")
			}
		})
	}
}

func TestMySQL_is_left_alone_by_commands_that_need_no_store(t *testing.T) {
	for _, variable := range cmdutil.StoreVariables {
		t.Run(variable, func(t *testing.T) {
			o := newMySQLFixture(t, variable, "mysql2")
			o.park("orders.parked", "a")
			o.runLine("parked orders", cmdutil.ExitOK, "orders: 1 failed")
			o.runLine("peek orders", cmdutil.ExitOK)
			o.runLine("replay orders", cmdutil.ExitOK, "replayed 1")
		})
	}
}

func TestMySQL_migration_is_printed_without_a_server(t *testing.T) {
	o := newMySQLFixture(t, "DATABASE_URL", "jdbc:mysql")
	o.runLine("migrate --print", cmdutil.ExitOK, "holdfast_outbox", "InnoDB")
	o.runLine("migrate --print --store mariadb: --prefix billing_", cmdutil.ExitOK, "billing_outbox")
	o.runLine("migrate --print --schema billing", cmdutil.ExitUsage, "by a prefix")
}
