package cli

import (
	"database/sql"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	_ "modernc.org/sqlite"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/inbox"
	"github.com/holdfast-mq/holdfast/outbox"
	"github.com/holdfast-mq/holdfast/store/sqlite"
)

// newFakeWithDatabase is a fake with a database of its own.
func newFakeWithDatabase(t *testing.T) (*fake, *sql.DB) {
	t.Helper()
	f := newFake(t)
	path := filepath.Join(t.TempDir(), "box.db")
	getenv := f.env.Getenv
	f.env.Getenv = func(name string) string {
		if name == "HOLDFAST_STORE" {
			return "sqlite:" + path
		}
		return getenv(name)
	}
	f.env.OpenStore = app.OpenStore
	f.want(f.run("migrate"), cmdutil.ExitOK, "as this version expects")
	db, err := sql.Open("sqlite", "file:"+path+"?_pragma=busy_timeout(10000)&_txlock=immediate")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = db.Close() })
	return f, db
}

// inTransaction commits what do writes.
func inTransaction(t *testing.T, db *sql.DB, do func(tx *sqlite.Tx) error) {
	t.Helper()
	tx, err := db.BeginTx(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := do(sqlite.Layout{}.Tx(tx)); err != nil {
		t.Fatal(err)
	}
	if err := tx.Commit(); err != nil {
		t.Fatal(err)
	}
}

const rowID = "0198c7d2-5f0e-7b7a-9f0a-3c2f0b1d4e5"

func addRows(t *testing.T, db *sql.DB, destination, key string, n int) {
	t.Helper()
	inTransaction(t, db, func(tx *sqlite.Tx) error {
		for i := range n {
			m := outbox.Message{
				ID: fmt.Sprint(rowID, i), Destination: destination, Key: key, Type: "order.placed",
				Headers: map[string]string{"tenant": "acme"}, Payload: []byte(`{"n":1}`), ContentType: "application/json",
			}
			if err := outbox.Add(t.Context(), tx, m); err != nil {
				return err
			}
		}
		return nil
	})
}

func TestOutboxMove(t *testing.T) {
	t.Parallel()
	f, _ := newFakeWithDatabase(t)
	for line, want := range map[string]string{
		"outbox move --kind Kafka":                           "which destination?",
		"outbox move --destination a --kind Kafak":           "--kind must be RabbitMQ, Kafka",
		"outbox move --destination a --kind RabbitMQ":        "which virtual host?",
		"outbox move --destination a --kind Kafka --vhost /": "only for RabbitMQ",
	} {
		f.want(f.run(strings.Fields(line)...), cmdutil.ExitUsage, want)
	}
	f.want(f.run("outbox", "move", "--destination", "a", "--destination", "", "--kind", "kafka"), cmdutil.ExitOK, "moved a to Kafka")
	f.want(f.run("outbox", "status"), cmdutil.ExitOK, "a belongs to Kafka", "the default exchange belongs to Kafka")
	f.want(f.run("outbox", "status", "--output", "json"), cmdutil.ExitOK, `{"type":"destination","destination":"a","broker":{"kind":"Kafka"}}`)
}

func TestStoreUsage(t *testing.T) {
	t.Parallel()
	f, _ := newFakeWithDatabase(t)
	for line, want := range map[string]string{
		"outbox list --state lost":              "pending, publishing, published, failed or all",
		"outbox list --class bored":             "unrouted, missing",
		"outbox list --limit 0":                 "number of rows",
		"outbox show":                           "needs one id",
		"outbox rearm":                          "which rows?",
		"outbox prune --batch 0":                "number of rows",
		"outbox list --older-than -1s":          "must be an age",
		"setaside replay":                       "which messages?",
		"setaside drop":                         "needs the ids",
		"setaside list --limit 0":               "number of messages",
		"setaside list --since -1s":             "must be an age",
		"migrate --print --check":               "none of the others can be",
		"relay --batch 9999":                    "--batch must be",
		"relay --log xml":                       "--log must be text or json",
		"outbox status --store mssql://h/db":    "postgres://user:password@host/database or sqlite:FILE",
		"outbox status --schema x":              "SQLite has no schemas",
		"outbox status --store sqlite:a?mode=x": "no question mark",
	} {
		f.want(f.run(strings.Fields(line)...), cmdutil.ExitUsage, want)
	}
	r := f.run("outbox", "status", "--store", "postgres://u:secret@127.0.0.1:1/d")
	f.want(r, cmdutil.ExitUnreachable, "connection refused", "check that the database is up")
	if strings.Contains(r.errOut, `\t`) {
		t.Errorf("a tab is shown as an escape: %s", r.errOut)
	}
	f.env.Getenv = func(string) string { return "" }
	f.want(f.run("outbox", "status"), cmdutil.ExitUsage, "which database?")
}

func TestMigrate(t *testing.T) {
	t.Parallel()
	f, db := newFakeWithDatabase(t)
	f.want(f.run("migrate"), cmdutil.ExitOK)
	f.want(f.run("migrate", "--check"), cmdutil.ExitOK)
	r := f.run("migrate", "--print")
	f.want(r, cmdutil.ExitOK, "CREATE TABLE holdfast_outbox")
	f.want(f.run("migrate", "--print", "--store", "postgres:", "--schema", "billing", "--prefix", "x_"), cmdutil.ExitOK, "billing", "x_outbox")
	addRows(t, db, "shop", "order.placed", 2)
	putAside(t, db, "17", "paid")
	f.want(f.run("migrate", "--down"), cmdutil.ExitUsage, "2 rows of the outbox were never published", "1 message set aside would be lost", "give --yes")
	f.want(f.run("migrate", "--down", "--yes"), cmdutil.ExitOK, "the tables are gone")
	f.want(f.run("outbox", "status"), cmdutil.ExitUsage, "holdfast migrate")
	f.want(f.run("migrate", "--check"), cmdutil.ExitUsage)
	if _, err := db.Exec(r.out); err != nil {
		t.Errorf("the printed script: %v", err)
	}
	f.want(f.run("migrate", "--check"), cmdutil.ExitOK)
}

func TestOutbox(t *testing.T) {
	t.Parallel()
	f, db := newFakeWithDatabase(t)
	f.want(f.run("outbox", "status"), cmdutil.ExitOK, "the outbox is empty", "no relay")
	f.Bind("shop", "order.placed", "orders")
	addRows(t, db, "shop", "nobody.listens", 3)
	f.want(f.run("outbox", "status"), cmdutil.ExitOK, "pending", "shop", "3")
	f.want(f.run("relay", "--refusals", "1", "--until-idle", "100ms", "--log-level", "error"), cmdutil.ExitOK, "claimed 3: published 0, failed 3")
	f.want(f.run("outbox", "status"), cmdutil.ExitOK, "failed", "unrouted", "3")
	f.want(f.run("outbox", "list"), cmdutil.ExitOK, rowID+"0", rowID+"2", "nobody.listens", "unrouted")
	f.want(f.run("outbox", "list", "-o", "csv"), cmdutil.ExitOK, rowID+"2,failed,", "wrote 3 rows")
	f.want(f.run("outbox", "list", "-o", "csv", "--limit", "2"), cmdutil.ExitOK, "INCOMPLETE")
	f.want(f.run("outbox", "list", "--class", "refused"), cmdutil.ExitOK, "there is no such row")
	f.want(f.run("outbox", "show", rowID+"0"), cmdutil.ExitOK, "failed", "order.placed", "tenant: acme", `{"n":1}`, "unrouted")
	f.want(f.run("outbox", "show", rowID+"0", "--output", "json"), cmdutil.ExitOK, `"payload_text":"{\"n\":1}"`, `"class":"unrouted"`)
	f.want(f.run("outbox", "show", rowID+"9"), cmdutil.ExitIncomplete)
	f.want(f.run("outbox", "release", "--class", "unrouted"), cmdutil.ExitOK, "released 0 rows")
	f.want(f.run("outbox", "rearm", "--class", "unrouted", "--destination", ""), cmdutil.ExitOK, "armed 0 rows again")
	f.want(f.run("outbox", "rearm", rowID+"0", "--dry-run"), cmdutil.ExitOK, "would rearm at most 1 row")
	f.want(f.run("outbox", "rearm", rowID+"0", rowID+"9"), cmdutil.ExitIncomplete, "armed 1 row again", "1 of the ids")
	f.want(f.run("outbox", "rearm", "--class", "unrouted", "--limit", "1"), cmdutil.ExitOK, "the first 1 only", "armed 1 row again")
	f.want(f.run("outbox", "rearm", "--class", "unrouted"), cmdutil.ExitOK, "armed 1 row again")
	f.want(f.run("outbox", "rearm", "--class", "unrouted"), cmdutil.ExitOK, "armed 0 rows again")
	f.Bind("shop", "nobody.listens", "orders")
	f.want(f.run("relay", "--until-idle", "100ms", "--output", "json"), cmdutil.ExitOK, `"published":3`)
	f.wantDepth("orders", 3)
	f.want(f.run("outbox", "republish", "--type", "order.placed"), cmdutil.ExitUsage, "--since")
	f.want(f.run("outbox", "republish", "--type", "order.placed", "--since", "1h", "--dry-run"), cmdutil.ExitOK, rowID+"0", rowID+"2", "would publish 3 rows again")
	f.want(f.run("outbox", "republish", "--type", "order.paid", "--since", "1h"), cmdutil.ExitOK, "publishing 0 rows")
	f.want(f.run("outbox", "republish", "--type", "order.placed", "--since", "1h"), cmdutil.ExitOK, "publishing 3 rows", "3 rows will be published again")
	f.want(f.run("relay", "--until-idle", "100ms", "--output", "json"), cmdutil.ExitOK, `"published":3`, `"repeats":3`)
	f.wantDepth("orders", 6)
	archive := filepath.Join(t.TempDir(), "archive.jsonl")
	f.want(f.run("outbox", "prune", "--older-than", "0s", "--batch", "2", "--archive", archive), cmdutil.ExitOK, "removed 3 published rows")
	f.want(f.run("outbox", "prune", "--archive", archive), cmdutil.ExitUsage, "exists")
	f.want(f.run("outbox", "status"), cmdutil.ExitOK, "the outbox is empty")
}

func TestOutbox_says_where_rows_wait(t *testing.T) {
	t.Parallel()
	f, db := newFakeWithDatabase(t)
	f.Bind("shop", "order.placed", "orders")
	addRows(t, db, "shop", "nobody.listens", 3)
	f.want(f.run("relay", "--until-idle", "100ms"), cmdutil.ExitOK, "given back 3", "3 rows still pending")
	f.want(f.run("outbox", "status"), cmdutil.ExitOK, "shop: unrouted for ", "3 rows waiting")
	f.want(f.run("outbox", "status", "--output", "json"), cmdutil.ExitOK, `"type":"waiting","destination":"shop","state":"unrouted"`, `"rows":3`)
}

func TestSetAside(t *testing.T) {
	t.Parallel()
	f, db := newFakeWithDatabase(t)
	f.want(f.run("setaside"), cmdutil.ExitOK, "nothing is set aside")
	for i := range 3 {
		inTransaction(t, db, func(tx *sqlite.Tx) error {
			return inbox.SetAside(t.Context(), tx, "billing", &holdfast.Message{
				ID: fmt.Sprint("m-", i), Type: "payment.made", Body: []byte("pay"), ContentType: "text/plain",
				Headers: map[string]any{"tenant": "acme", "n": int32(7)}, Origin: broker.Origin{Queue: "orders", Exchange: "shop", Key: "payment"},
			}, "no_order", "order 17 is not there yet")
		})
	}
	f.want(f.run("setaside"), cmdutil.ExitOK, "billing", "no_order", "payment.made", "3")
	f.want(f.run("setaside", "list", "-o", "csv", "--limit", "1"), cmdutil.ExitOK, "id,consumer", "wrote 1 row", "INCOMPLETE")
	f.want(f.run("setaside", "reasons", "-o", "csv"), cmdutil.ExitOK, "consumer,reason")
	r := f.run("setaside", "list", "--output", "json", "--limit", "1")
	f.want(r, cmdutil.ExitOK, `"message_id":"m-0"`)
	_, id, _ := strings.Cut(r.out, `"id":"`)
	id, _, _ = strings.Cut(id, `"`)
	f.want(f.run("setaside", "show", id), cmdutil.ExitOK, "no_order", "order 17 is not there yet", "tenant: acme", "pay")
	f.want(f.run("setaside", "replay", "--reason", "no_order", "--dry-run"), cmdutil.ExitOK, "3 to orders, set aside by billing for no_order", "would give back 3 messages")
	f.want(f.run("setaside", "replay", "--queue", "orders", "--since", "1h", "--dry-run"), cmdutil.ExitOK, "would give back 3 messages")
	f.want(f.run("setaside", "replay", "--queue", "refunds", "--dry-run"), cmdutil.ExitOK, "would give back 0 messages")
	f.want(f.run("setaside", "replay", id), cmdutil.ExitOK, "giving back 1 message", "gave back 1 of 1 message")
	if len(f.Messages("orders")) == 0 {
		t.Fatal("the message is not in its queue")
	}
	m := f.Messages("orders")[0].Message
	if m.ID != "m-0" || string(m.Body) != "pay" || m.Headers["n"] != int32(7) || m.Headers[broker.HeaderReplayID] == nil || m.Type != "payment.made" {
		t.Errorf("%+v", m)
	}
	f.want(f.run("setaside", "replay", id), cmdutil.ExitIncomplete, "1 of the ids")
	f.want(f.run("setaside", "replay", "--all", "--to-queue", "nowhere"), cmdutil.ExitIncomplete, "stays: ", "gave back 0 of 2")
	f.want(f.run("setaside", "replay", "--consumer", "billing", "--limit", "1"), cmdutil.ExitOK, "the first 1 only", "raise --limit", "gave back 1 of 1")
	f.want(f.run("setaside", "replay", "--consumer", "billing", "--output", "json"), cmdutil.ExitOK, `"moved":1`)
	f.wantDepth("orders", 3)
	f.want(f.run("setaside", "drop", id), cmdutil.ExitUsage, "give --yes")
	f.want(f.run("setaside", "drop", id, "--yes"), cmdutil.ExitIncomplete, "removed 0 messages")
}

func putAside(t *testing.T, db *sql.DB, id, body string) {
	t.Helper()
	m := &holdfast.Message{ID: id, Body: []byte(body), Origin: broker.Origin{Queue: "orders"}}
	inTransaction(t, db, func(tx *sqlite.Tx) error { return inbox.SetAside(t.Context(), tx, "billing", m, "no_order", "") })
}

func TestSetAside_keeps_different_messages_with_one_id(t *testing.T) {
	t.Parallel()
	f, db := newFakeWithDatabase(t)
	for _, body := range []string{"paid", "shipped", "paid"} {
		putAside(t, db, "17", body)
	}
	f.want(f.run("setaside", "replay", "--all"), cmdutil.ExitOK, "gave back 2 of 2")
	got := ""
	for _, m := range f.Messages("orders") {
		got += fmt.Sprintf("%s %s;", m.Message.ID, m.Message.Body)
	}
	if got != "17 paid;17 shipped;" {
		t.Errorf("the queue holds %s", got)
	}
}

// delayedConfirmation is a person who agrees after something has happened.
type delayedConfirmation func()

func (meanwhile delayedConfirmation) Read(p []byte) (int, error) {
	meanwhile()
	return copy(p, "y\n"), nil
}

func TestOutbox_changes_the_rows_that_it_asked_about(t *testing.T) {
	t.Parallel()
	f, db := newFakeWithDatabase(t)
	set := func(change string) {
		if _, err := db.Exec("UPDATE holdfast_outbox SET " + change); err != nil {
			t.Error(err)
		}
	}
	addRows(t, db, "shop", "order.placed", 3)
	set("state = 'published', published_at = created_at")
	f.terminal().env.Stdin = delayedConfirmation(func() { set("created_at = 1") })
	f.want(f.run("outbox", "republish", "--type", "order.placed", "--since", "1h"), cmdutil.ExitOK, "3 rows will be published again")
	set("state = 'failed' WHERE seq = 1")
	f.env.Stdin = delayedConfirmation(func() { set("state = 'failed'") })
	f.want(f.run("outbox", "rearm", "--all"), cmdutil.ExitOK, "armed 1 row again")
}

// failStrictly lets two rows for the default exchange fail. Only the second has an ordering key to hold.
func failStrictly(t *testing.T, flags ...string) *fake {
	t.Helper()
	f, db := newFakeWithDatabase(t)
	addRows(t, db, "", "nobody.listens", 2)
	if _, err := db.Exec(`UPDATE holdfast_outbox SET ordering_key = 'k' WHERE id = ?`, rowID+"1"); err != nil {
		t.Fatal(err)
	}
	f.want(f.run(append([]string{"relay", "--refusals", "1", "--until-idle", "100ms"}, flags...)...), cmdutil.ExitOK, "failed 2")
	return f
}

func TestTheDefaultExchangeCanBeStrict(t *testing.T) {
	t.Parallel()
	f := failStrictly(t)
	f.want(f.run("outbox", "status"), cmdutil.ExitOK, "the default exchange: the rows behind 1 row")
	f = failStrictly(t, "--overtake", "")
	f.want(f.run("outbox", "release", "--all", "--dry-run"), cmdutil.ExitOK, "would release 0 rows")
}

func TestReleaseTakesTheRowsThatItCounts(t *testing.T) {
	t.Parallel()
	f := failStrictly(t)
	f.want(f.run("outbox", "release", rowID+"9"), cmdutil.ExitIncomplete, "1 of the ids")
	f.want(f.run("outbox", "release", "--all", "--dry-run"), cmdutil.ExitOK, rowID+"1", "would release 1 row")
	f.want(f.run("outbox", "release", "--all", "--limit", "1"), cmdutil.ExitOK, "the first 1 only", "released 1 row")
}

func TestOutbox_archives_the_whole_message(t *testing.T) {
	t.Parallel()
	f, db := newFakeWithDatabase(t)
	addRows(t, db, "shop", "order.placed", 1)
	if _, err := db.Exec(`UPDATE holdfast_outbox SET state = 'published', published_at = 1,
		correlation_id = 'call-7', reply_to = 'answers', leave = 1, expires_at = 4102444800000000`); err != nil {
		t.Fatal(err)
	}
	f.want(f.run("outbox", "show", rowID+"0"), cmdutil.ExitOK, "call-7", "answers", "left for a person", "2100-01-01")
	archive := filepath.Join(t.TempDir(), "archive.jsonl")
	f.want(f.run("outbox", "prune", "--archive", archive), cmdutil.ExitOK, "removed 1 published row")
	line, err := os.ReadFile(archive)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{`"correlation_id":"call-7"`, `"reply_to":"answers"`, `"leave":true`, `"expires_at":"2100-01-01T00:00:00Z"`} {
		if !strings.Contains(string(line), want) {
			t.Errorf("the archive lacks %s: %s", want, line)
		}
	}
}

// A producer in another language may write its UUIDs in upper case. The relay publishes such rows.
func TestOutbox_rearms_a_row_with_any_id(t *testing.T) {
	t.Parallel()
	f, db := newFakeWithDatabase(t)
	addRows(t, db, "shop", "order.placed", 1)
	if _, err := db.Exec(`UPDATE holdfast_outbox SET state = 'failed', id = 'A' || upper(substr(id, 2))`); err != nil {
		t.Fatal(err)
	}
	f.want(f.run("outbox", "rearm", "--all"), cmdutil.ExitOK, "armed 1 row again")
}

func TestOutbox_archives_a_row_that_expires_after_the_year_9999(t *testing.T) {
	t.Parallel()
	f, db := newFakeWithDatabase(t)
	addRows(t, db, "shop", "order.placed", 1)
	never := time.Date(10000, time.January, 1, 0, 0, 0, 0, time.UTC)
	if _, err := db.Exec(`UPDATE holdfast_outbox SET state = 'published', published_at = 1, expires_at = ?`, never.UnixMicro()); err != nil {
		t.Fatal(err)
	}
	f.want(f.run("outbox", "list", "--state", "all", "--output", "json"), cmdutil.ExitOK, `"expires_at":"9999-12-31`)
	f.want(f.run("outbox", "prune", "--archive", filepath.Join(t.TempDir(), "archive.jsonl")), cmdutil.ExitOK, "removed 1 published row")
}

// The help of drop names this as the way to keep a copy.
func TestSetAside_shows_the_correlation_id_in_JSON(t *testing.T) {
	t.Parallel()
	f, db := newFakeWithDatabase(t)
	putAside(t, db, "m-1", "pay")
	var id string
	if err := db.QueryRow(`UPDATE holdfast_set_aside SET correlation_id = 'call-7' RETURNING id`).Scan(&id); err != nil {
		t.Fatal(err)
	}
	f.want(f.run("setaside", "show", id, "--output", "json"), cmdutil.ExitOK, `"correlation_id":"call-7"`)
}

func TestOutboxRepublish_takes_rows_without_a_type(t *testing.T) {
	t.Parallel()
	f, db := newFakeWithDatabase(t)
	f.Bind("shop", "order.paid", "orders")
	inTransaction(t, db, func(tx *sqlite.Tx) error {
		return outbox.Add(t.Context(), tx,
			outbox.Message{Destination: "shop", Key: "order.paid", Payload: []byte("{}")},
			outbox.Message{Destination: "shop", Key: "order.paid", Payload: []byte("{}")},
			outbox.Message{Key: "orders", Payload: []byte("{}")})
	})
	f.want(f.run("relay", "--until-idle", "100ms", "--output", "json"), cmdutil.ExitOK, `"published":3`)
	republish := func(flags ...string) []string {
		return append([]string{"outbox", "republish", "--since", "1h"}, flags...)
	}
	f.want(f.run(republish()...), cmdutil.ExitUsage, "--destination")
	f.want(f.run(republish("--type", "")...), cmdutil.ExitUsage, "--type is empty")
	f.want(f.run(republish("--type", "", "--destination", "shop")...), cmdutil.ExitUsage, "--type is empty")
	f.want(f.run("outbox", "republish", "--destination", "shop"), cmdutil.ExitUsage, "--since")
	f.want(f.run(republish("--type", "order.paid")...), cmdutil.ExitOK, "publishing 0 rows", "give --destination")
	f.want(f.run(republish("--destination", "")...), cmdutil.ExitOK, "1 row will be published again")
	f.want(f.run(republish("--destination", "shop")...), cmdutil.ExitOK, "2 rows will be published again")
	f.want(f.run("relay", "--until-idle", "100ms", "--output", "json"), cmdutil.ExitOK, `"published":3`)
	f.wantDepth("orders", 6)
}
