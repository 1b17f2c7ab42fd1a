package cli

import (
	"database/sql"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
)

const pruneBilling = "inbox prune --consumer billing --queue orders"

// withOldInbox gives the command an inbox apart from the failure store, with records that are 1, 25 and 40 days old.
// A message was parked 20 days ago.
func (o *storeFixture) withOldInbox() (nextDay func()) {
	const day = 24 * time.Hour
	file := filepath.Join(o.t.TempDir(), "inbox.db")
	o.vars["HOLDFAST_STORE"] = "sqlite:" + file
	o.runLine("migrate", cmdutil.ExitOK)
	db, err := sql.Open("sqlite", file)
	o.must(err)
	o.t.Cleanup(func() { o.must(db.Close()) })
	for id, age := range []time.Duration{day, 25 * day, 40 * day} {
		_, err := db.Exec("INSERT INTO holdfast_inbox (consumer, id, at) VALUES ('billing', ?1, ?2), ('mail', ?1, ?2)", id, time.Now().Add(-age).UnixMicro())
		o.must(err)
	}
	o.park("orders.parked", "old", func(c *broker.Capture, _ *broker.Message) { c.FirstFailedAt = time.Now().Add(-20 * day) })
	return func() {
		_, err := db.Exec("UPDATE holdfast_marks SET time = time - ?", int64(day))
		o.must(err)
	}
}

func TestInboxPrune_keeps_what_a_replay_needs(t *testing.T) {
	o := newStoreFixture(t)
	nextDay := o.withOldInbox()
	o.runLine(pruneBilling, cmdutil.ExitOK, "removed 0 records", "second day")
	nextDay()
	o.runLine(pruneBilling+" --queue odrers", cmdutil.ExitUsage, "nothing was removed")
	o.runLine(pruneBilling+" --keep 0s", cmdutil.ExitUsage, "--keep")
	o.runLine("inbox prune --consumer billing", cmdutil.ExitUsage, "--queue")
	o.runLine("inbox prune --consumer biling --queue orders", cmdutil.ExitOK, `["billing" "mail"]`)
	o.runLine(pruneBilling, cmdutil.ExitOK, "removed 1 record")
	o.runLine("replay orders --no-store --yes", cmdutil.ExitOK, "replayed 1")
	nextDay()
	for range 2 { // the copy may still be on its way
		o.runLine(pruneBilling, cmdutil.ExitOK, "removed 0 records")
	}
	nextDay()
	o.runLine(pruneBilling, cmdutil.ExitOK, "removed 1 record")
}

func TestInboxPrune_takes_several_names(t *testing.T) {
	o := newStoreFixture(t)
	nextDay := o.withOldInbox()
	o.runLine(pruneBilling+" --consumer mail --consumer mial", cmdutil.ExitOK, "second day", `no records of this consumer: "mial"`)
	nextDay()
	o.runLine(pruneBilling+" --consumer mail", cmdutil.ExitOK, "removed 2 records")
}

func TestInboxPrune_asks_the_failure_store(t *testing.T) {
	o := newStoreFixture(t)
	failureStore := o.vars["HOLDFAST_STORE"]
	config := filepath.Join(t.TempDir(), "serve.yaml")
	o.must(os.WriteFile(config, []byte("store:\n  url: "+failureStore+"\n"), 0o600))
	o.vars["HOLDFAST_CONFIG"] = config
	nextDay := o.withOldInbox()
	o.serve("orders.parked")
	o.waitUntil("messages", "1 of 1 message")
	o.waitUntil(pruneBilling, "second day")
	nextDay()

	delete(o.vars, "HOLDFAST_CONFIG")
	o.runLine(pruneBilling, cmdutil.ExitIncomplete, "removed 0 records", "a failure store empties orders.parked")
	o.vars["HOLDFAST_CONFIG"] = config
	o.runLine(pruneBilling, cmdutil.ExitOK, "removed 1 record")
}
