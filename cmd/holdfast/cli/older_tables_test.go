package cli

import (
	"database/sql"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
)

// withOlderTables replaces the tables by those that lack the last migration, with one unpublished row.
func (o *storeFixture) withOlderTables() {
	o.runLine("migrate", cmdutil.ExitOK)
	o.runLine("migrate --down --yes", cmdutil.ExitOK)
	db, err := sql.Open("sqlite", strings.TrimPrefix(o.vars["HOLDFAST_STORE"], "sqlite:"))
	o.must(err)
	defer db.Close()
	_, err = db.Exec(strings.SplitAfter(o.run("migrate", "--print").out, "VALUES (6, true);\n")[0])
	o.must(err)
	o.DeclareQueue("mail")
	o.Bind("billing", "invoiced", "mail")
	addRows(o.t, db, "billing", "invoiced", 1)
}

func TestOlderTablesAreRefusedBeforeAMessageIsTaken(t *testing.T) {
	o := newStoreFixture(t)
	o.withOlderTables()
	o.must(o.Publish(t.Context(), broker.Target{Queue: "orders"}, &broker.Message{}))
	lines := []string{
		"migrate --check", "outbox status", "setaside list", o.sidecarWithStore("{}") + " --check",
		o.sidecarWithStore("{relay: false}"), o.sidecarWithStore("{}"), "relay --until-idle 500ms",
	}
	for _, line := range lines {
		if r := o.run(strings.Fields(line)...); r.code == cmdutil.ExitOK || !strings.Contains(r.errOut, "needs 9: run holdfast migrate") {
			t.Errorf("%s: %+v", line, r)
		}
	}
	if orders, mails := len(o.Messages("orders")), len(o.Messages("mail")); orders != 1 || mails != 0 {
		t.Errorf("before the migration, %d orders are left, and %d mails were published", orders, mails)
	}

	o.runLine("migrate", cmdutil.ExitOK)
	for _, line := range lines {
		o.runLine(line, cmdutil.ExitOK)
	}
	if orders, mails := len(o.Messages("orders")), len(o.Messages("mail")); orders != 0 || mails != 1 {
		t.Errorf("after the migration, %d orders are left, and %d mails were published", orders, mails)
	}
}

func TestMigrateDown_warns_of_the_rows_of_older_tables(t *testing.T) {
	o := newStoreFixture(t)
	o.withOlderTables()
	o.runLine("migrate --down", cmdutil.ExitUsage, "1 row of the outbox")
}
