package cli

import (
	"bytes"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/failures"
)

// damagedCopy returns a copy of a store in which the first page of some tables is wiped, and the
// middle of a body of #.
func (o *storeFixture) damagedCopy(tables ...string) string {
	o.t.Helper()
	path := filepath.Join(o.t.TempDir(), "damaged.db")
	var holes [][2]int
	for _, file := range []string{strings.TrimPrefix(o.vars["HOLDFAST_STORE"], "sqlite:"), path} {
		db, err := sql.Open("sqlite", file)
		o.must(err)
		if file != path {
			_, err = db.Exec(`VACUUM INTO $1`, path)
			o.must(err)
		}
		holes = nil
		for _, table := range tables {
			var page, size int
			o.must(db.QueryRow(`SELECT rootpage, page_size FROM sqlite_schema, pragma_page_size WHERE type = 'table' AND name LIKE '%' || $1 ORDER BY length(name)`, table).Scan(&page, &size))
			holes = append(holes, [2]int{(page - 1) * size, size})
		}
		o.must(db.Close())
	}
	content, err := os.ReadFile(path)
	o.must(err)
	if body := bytes.Index(content, bytes.Repeat([]byte("#"), 3000)); body >= 0 {
		holes = append(holes, [2]int{body + 200_000, 100_000})
	}
	for _, hole := range holes {
		clear(content[hole[0]:][:hole[1]])
	}
	o.must(os.WriteFile(path, content, 0o600))
	return path
}

func TestRescue_goes_around_the_damage(t *testing.T) {
	o := newStoreFixture(t)
	o.storeFailures("in the backup", "discarded", "waits")
	o.serve()
	p, err := o.store.Plans.New(t.Context(), failures.Request{Kind: failures.Discard, Filter: "number:2"}, failures.Act{By: "anna", Why: "test"})
	o.must(err)
	o.must(o.store.Plans.Start(t.Context(), p.ID, failures.Act{By: "anna"}))
	o.waitUntil("messages state:discarded", "c0000002")
	o.park("orders.parked", "destroyed", func(_ *broker.Capture, m *broker.Message) { m.Body = bytes.Repeat([]byte("#"), 1<<20) })
	o.park("orders.parked", "the-last")
	o.drainOnce("orders.parked")
	o.must(o.store.CatchUp(t.Context()))

	for _, c := range []struct {
		tables, says, want []string
	}{
		{nil, []string{"left out 1 message", "main.jsonl"}, []string{"c0000003-capture", "the-last"}},
		{[]string{"bins", "tallies", "facts", "places"}, []string{"left out 1 message", "_unknown.jsonl"}, []string{"c0000003-capture", "the-last"}},
		{[]string{"states"}, []string{"the state of 3 messages cannot be read"}, []string{"c0000002-capture", "c0000003-capture", "the-last"}},
	} {
		folder := filepath.Join(t.TempDir(), "rescued")
		line := fmt.Sprint("store rescue ", o.damagedCopy(c.tables...), " ", folder)
		o.runLine(line, cmdutil.ExitUsage, "--after needs")
		r := o.runLine(line+" --after 1", cmdutil.ExitIncomplete, append(c.says, "1 message between numbers 4 and 4 cannot be read")...)
		o.runLine(line+" --after 1", cmdutil.ExitUsage, "does not exist yet")

		other := newFake(t)
		other.want(other.run(append(strings.Fields(o.suggestedCommand(r, "import")), "--broker", "amqp://h/")...), cmdutil.ExitOK)
		var got []string
		for _, m := range other.Messages("orders.parked") {
			got = append(got, m.Capture.ID)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("without %v: got %v, want %v", c.tables, got, c.want)
		}
	}
	o.runLine(fmt.Sprint("store rescue --after 0 ", o.damagedCopy("counters"), " unused"), cmdutil.ExitUsage, ".recover")
}

// An import tells messages without an id apart by their lines, and looks for equal ones in the queue.
func TestRescue_keeps_equal_messages_apart(t *testing.T) {
	o, other := newStoreFixture(t), newFake(t)
	for _, f := range []*fake{o.fake, o.fake, o.fake, other} {
		f.park("orders.parked", "", func(_ *broker.Capture, m *broker.Message) { m.ID = "" })
	}
	o.drainOnce("orders.parked")
	file := o.damagedCopy()
	for range 2 {
		r := o.runLine(fmt.Sprint("store rescue --after 0 ", file, " ", filepath.Join(t.TempDir(), "rescued")), cmdutil.ExitOK, "rescued 3 messages")
		other.want(other.run(append(strings.Fields(o.suggestedCommand(r, "import")), "--broker", "amqp://h/")...), cmdutil.ExitOK)
		other.wantDepth("orders.parked", 4)
	}
}

// SQLite does not notice all damage. A broken page may look like one with fewer or other rows.
func TestRescue_accounts_for_every_number(t *testing.T) {
	o := newStoreFixture(t)
	o.storeFailures("one", "two", "three")
	const (
		noMessage = `DELETE FROM holdfast_failure_messages WHERE seq = 2;`
		noState   = `DELETE FROM holdfast_failure_states WHERE seq = 2;`
		lost      = "1 message between numbers 2 and 2 cannot be read"
		unsure    = "the state of 1 message cannot be read"
	)
	for _, c := range []struct {
		damage string
		code   int
		says   []string
	}{
		{noMessage, cmdutil.ExitIncomplete, []string{"rescued 2 messages", lost}},
		{noMessage + noState, cmdutil.ExitIncomplete, []string{"rescued 2 messages", lost}},
		{noMessage + noState + `INSERT INTO holdfast_failure_counters VALUES ('removed', 1)`, cmdutil.ExitOK, []string{"rescued 2 messages", "1 message that retention"}},
		{`UPDATE holdfast_failure_messages SET weight = 'x' WHERE seq = 2`, cmdutil.ExitIncomplete, []string{"rescued 2 messages", lost}},
		{noState, cmdutil.ExitIncomplete, []string{"rescued 3 messages", unsure}},
		{`UPDATE holdfast_failure_states SET state = 'wai' WHERE seq = 2`, cmdutil.ExitIncomplete, []string{"rescued 3 messages", unsure}},
	} {
		file := o.damagedCopy()
		db, err := sql.Open("sqlite", file)
		o.must(err)
		_, err = db.Exec(c.damage)
		o.must(errors.Join(err, db.Close()))
		o.runLine(fmt.Sprint("store rescue --after 0 ", file, " ", file, ".rescued"), c.code, c.says...)
	}
	file := o.damagedCopy()
	o.runLine(fmt.Sprint("store rescue --after 4 ", file, " ", file, ".rescued"), cmdutil.ExitUsage, "only 3", "-wal")
}

func TestRescue_of_a_file_that_was_cut_short(t *testing.T) {
	o := newStoreFixture(t)
	o.storeFailures("one", "two")
	o.park("orders.parked", "cut", func(_ *broker.Capture, m *broker.Message) { m.Body = make([]byte, 1<<20) })
	o.drainOnce("orders.parked")
	file := o.damagedCopy()
	db, err := sql.Open("sqlite", file)
	o.must(err)
	_, err = db.Exec(`UPDATE holdfast_failure_messages SET body = zeroblob(4000000) WHERE seq = 3`) // so that it is at the end
	o.must(errors.Join(err, db.Close()))
	line := fmt.Sprint("store rescue --after 0 ", file, " ", file, ".rescued")
	o.must(os.Truncate(file, 3<<20))
	o.runLine(line, cmdutil.ExitUsage, "cut short", "truncate -s")
	o.must(os.Truncate(file, 8<<20))
	o.runLine(line, cmdutil.ExitIncomplete, "rescued 2 messages", "1 message between numbers 3 and 3")
}
