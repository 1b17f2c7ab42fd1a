package cli

import (
	"database/sql"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
)

// newFakeWithOrphanRow has one row that a dead relay was publishing.
func newFakeWithOrphanRow(t *testing.T) (*fake, *sql.DB) {
	t.Helper()
	f, db := newFakeWithDatabase(t)
	f.Bind("shop", "order.placed", "orders")
	addRows(t, db, "shop", "order.placed", 1)
	if _, err := db.Exec(`UPDATE holdfast_outbox SET state = 'publishing', relay = 'dead', publishing_since = 1`); err != nil {
		t.Fatal(err)
	}
	return f, db
}

func TestDeprecatedLeaveStuckAndRearm(t *testing.T) {
	for _, leave := range []string{"--leave=other,shop", "--leave-all"} {
		f, _ := newFakeWithOrphanRow(t)
		f.want(f.run("outbox", "stuck"), cmdutil.ExitOK, rowID, "publishing")
		f.want(f.run("outbox", "rearm", "--state=publishing", "--all", "--yes"), cmdutil.ExitOK, "armed 0 rows", "start a relay")
		f.want(f.run("relay", leave, "--strict=shop", "--until-idle=200ms", "--scan=1m", "--warn-after=1m", "--fail-after=1h"), cmdutil.ExitOK, "published 0, failed 1", "fails at once")
		f.want(f.run("outbox", "stuck", "--limit=1", "--older-than=0"), cmdutil.ExitOK, rowID, "unknown")
		f.want(f.run("outbox", "rearm", "--state=publishing", "--watch=1s", "--all", "--yes"), cmdutil.ExitOK, "armed 1 row")
	}
}

func TestDeprecatedStuckWatchesTheRelays(t *testing.T) {
	f, db := newFakeWithOrphanRow(t)
	if _, err := db.Exec(`INSERT INTO holdfast_relays (id, name, beat, seen_at) VALUES ('dead', '', 1, 1); UPDATE holdfast_leases SET relay = 'dead'`); err != nil {
		t.Fatal(err)
	}
	f.want(f.run("outbox", "stuck", "--watch=1ms"), cmdutil.ExitOK, "watching", rowID)
}

func TestDeprecatedRearmStateTakesNoOtherFailures(t *testing.T) {
	f, db := newFakeWithOrphanRow(t)
	if _, err := db.Exec(`UPDATE holdfast_outbox SET state = 'failed', class = 'unrouted'`); err != nil {
		t.Fatal(err)
	}
	f.want(f.run("outbox", "rearm", "--state=publishing", "--all", "--yes"), cmdutil.ExitOK, "armed 0 rows")
	f.want(f.run("outbox", "rearm", "--state=failed", "--all", "--yes"), cmdutil.ExitOK, "armed 1 row")
}

func TestDeprecatedOutboxUsage(t *testing.T) {
	f, _ := newFakeWithDatabase(t)
	for line, want := range map[string]string{
		"outbox rearm --state published --all":             "failed or publishing",
		"outbox rearm --state publishing":                  "which rows?",
		"outbox rearm --state publishing --class unrouted": "--class unknown",
		"outbox stuck --limit 0":                           "number of rows",
		"relay --scan 1ms":                                 "--scan must be",
	} {
		f.want(f.run(strings.Fields(line)...), cmdutil.ExitUsage, want)
	}
	for line, hidden := range map[string]string{"relay -h": "--leave", "outbox -h": "stuck", "outbox rearm -h": "--watch"} {
		if strings.Contains(f.run(strings.Fields(line)...).out, hidden) {
			t.Errorf("%s shows %s", line, hidden)
		}
	}
}
