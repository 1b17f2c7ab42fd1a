//go:build unix

package cli

import (
	"context"
	"database/sql"
	"errors"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/inbox"
	"github.com/holdfast-mq/holdfast/internal/testenv"
	"github.com/holdfast-mq/holdfast/store"
	"github.com/holdfast-mq/holdfast/store/sqlite"
)

// withInbox gives the command tables with a prefix. deliver returns how many effects all its calls have had.
func (o *storeFixture) withInbox() (deliver func(id, queue, kind string) (effects int, err error)) {
	file := filepath.Join(o.t.TempDir(), "inbox.db")
	o.vars["HOLDFAST_STORE"] = "sqlite:" + file
	o.runLine("migrate --prefix shop_", cmdutil.ExitOK)
	db, err := sql.Open("sqlite", file)
	o.must(err)
	o.t.Cleanup(func() { o.must(db.Close()) })
	var effects int
	handle := inbox.Handle("shop", sqlite.Layout{Prefix: "shop_"}.InTx(db), func(context.Context, *sql.Tx, int, *holdfast.Message) error {
		effects++
		return nil
	})
	return func(id, queue, kind string) (int, error) {
		err := handle(o.t.Context(), &holdfast.Message{ID: id, Type: kind, Body: []byte("1"), Origin: holdfast.Origin{Queue: queue}})
		return effects, err
	}
}

// runPrinted runs the command that err prints, with its words as a shell reads them.
func (o *storeFixture) runPrinted(err error, verb string) {
	o.t.Helper()
	if !errors.Is(err, store.ErrOtherPlace) {
		o.t.Fatalf("the message is not kept: %v", err)
	}
	line := regexp.MustCompile("`holdfast (inbox " + verb + " .*?)`").FindStringSubmatch(err.Error())[1]
	words, err := exec.CommandContext(o.t.Context(), "/bin/sh", "-c", `printf '%s\n' `+line).Output()
	o.must(err)
	if r := o.run(strings.Split(strings.TrimSpace(string(words)), "\n")...); r.code != cmdutil.ExitOK {
		o.t.Fatalf("%s: %+v", line, r)
	}
}

func TestInboxWork_is_settled_by_the_printed_commands(t *testing.T) {
	const odd = `-it's "$HOME", é; *`
	for name, other := range map[string][2]string{"queue": {odd, "paid"}, "type": {"orders", odd}, "queue and type": {"mail", "sent"}} {
		for verb, want := range map[string]int{"same": 2, "different": 4} {
			t.Run(verb+" "+name, func(t *testing.T) {
				o := newStoreFixture(t)
				deliver := o.withInbox()
				deliveries := [][3]string{{"1", "orders", "paid"}, {"2", other[0], other[1]}, {"1", other[0], other[1]}, {"2", "orders", "paid"}}
				var effects int
				var err error
				for _, d := range deliveries {
					_, err = deliver(d[0], d[1], d[2])
				}
				o.runPrinted(err, verb)
				for _, d := range deliveries {
					effects, err = deliver(d[0], d[1], d[2])
					o.must(err)
				}
				if effects != want {
					t.Errorf("%d effects, want %d", effects, want)
				}
			})
		}
	}
}

func TestParked_leads_to_the_commands_for_a_message_that_the_inbox_keeps(t *testing.T) {
	o := newStoreFixture(t)
	deliver := o.withInbox()
	_, err := deliver("1", "mail", "paid")
	o.must(err)
	o.consume(t, func(_ context.Context, m *holdfast.Message) error {
		_, err := deliver(m.ID, "orders", "paid")
		return err
	})
	o.must(o.Publish(t.Context(), broker.Target{Queue: "orders"}, &broker.Message{ID: "1", Body: []byte("{}")}))
	testenv.Eventually(t, time.Minute, "it is held", func() bool { return len(o.Messages("orders.hold")) == 1 })
	listed := o.runLine("parked orders", cmdutil.ExitOK, "do the same work")
	o.runLine(o.suggestedCommand(listed, "show"), cmdutil.ExitOK, "holdfast inbox same --prefix", "--queue 'mail' --queue 'orders'")
}

func TestInboxSame_can_come_before_a_rename_and_cover_all_types(t *testing.T) {
	o := newStoreFixture(t)
	deliver := o.withInbox()
	const same = "inbox same --prefix shop_ --consumer shop "
	o.runLine(same+"--queue old --queue new", cmdutil.ExitOK, `queues "old" and "new" do the same work`)
	o.runLine(same+"--queue old --all-types", cmdutil.ExitOK, `all types of queue "old"`)
	for _, d := range [][2]string{{"old", "eu.1"}, {"old", "us.1"}, {"new", "eu.1"}, {"new", "asia.1"}} {
		if effects, err := deliver("1", d[0], d[1]); effects != 1 || err != nil {
			t.Errorf("%s: %d effects, %v", d, effects, err)
		}
	}
	for _, flags := range []string{"", "--queue a", "--queue a --queue a", "--all-types", "--queue a --queue b --all-types", "--queue a --type x", "--queue a --type x --type x", "--queue= --queue b"} {
		o.runLine(same+flags, cmdutil.ExitUsage)
	}
}
