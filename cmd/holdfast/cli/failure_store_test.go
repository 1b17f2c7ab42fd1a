package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/testenv"
)

// storeFixture is a fake with a failure store.
type storeFixture struct {
	*fake
	store *failures.Store
	vars  map[string]string

	databaseURL string
	console     *testConsole // nil if commands use the database
}

func newStoreFixture(t *testing.T) *storeFixture {
	t.Helper()
	t.Parallel()
	return storeFixtureAt(t, filepath.Join(t.TempDir(), "store.db"))
}

func storeFixtureAt(t *testing.T, path string) *storeFixture {
	t.Helper()
	o := &storeFixture{fake: newFake(t), vars: map[string]string{"HOLDFAST_BROKER": "amqp://u:secret@h/", "HOLDFAST_STORE": "sqlite:" + path, "HOLDFAST_ACTOR": "anna"}}
	o.databaseURL = "sqlite:" + path
	o.env.Getenv, o.env.OpenStore, o.env.Now = o.getenv, app.OpenStore, time.Now
	db, err := app.OpenStore(t.Context(), app.StoreConfig{URL: "sqlite:" + path})
	o.must(err)
	t.Cleanup(db.Close)
	o.store = failures.New(db)
	o.must(o.store.Migrate(t.Context()))
	return o
}

func (o *storeFixture) must(err error) {
	o.t.Helper()
	if err != nil {
		o.t.Fatal(err)
	}
}

// drainOnce drains a queue once, and leaves its messages unread.
func (o *storeFixture) drainOnce(queue string) {
	o.t.Helper()
	in, err := o.store.Intake(o.t.Context(), "main", queue)
	o.must(err)
	ctx, cancel := context.WithCancel(o.t.Context())
	_ = o.Drain(ctx, queue, broker.Batch{Messages: 500, Bytes: 1 << 30, Wait: 20 * time.Millisecond}, func(ctx context.Context, all []*broker.Stored) error {
		o.must(in.Keep(ctx, all))
		if depth, _ := o.Depth(ctx, queue); depth.Messages == 0 {
			cancel()
		}
		return nil
	})
	cancel()
}

// storeFailures stores one message for each error.
func (o *storeFixture) storeFailures(texts ...string) {
	o.t.Helper()
	status, err := o.store.Status(o.t.Context())
	o.must(err)
	for i, text := range texts {
		n := int(status.Books.Arrived) + i + 1
		o.park("orders.parked", fmt.Sprintf("c%07d-capture", n), func(c *broker.Capture, m *broker.Message) {
			c.Error, c.Release, c.FailedAt = text, "1.43", time.Now()
			m.Body, m.ReplyTo = fmt.Appendf(nil, `{"order":"ORD-%d","odd":%d}`, n, n%2), "replies"
		})
	}
	o.drainOnce("orders.parked")
	o.must(o.store.CatchUp(o.t.Context()))
}

func (o *storeFixture) storeUsualFailures() (bank, file string) {
	o.t.Helper()
	o.storeFailures("bank 3 is down", "bank 3 is down", "bank 4 is down", "no such file")
	l, err := o.store.Groups.List(o.t.Context(), "", 2)
	o.must(err)
	return l.Groups[0].ID, l.Groups[1].ID
}

func (o *storeFixture) serve(queues ...string) {
	o.t.Helper()
	rules := func(context.Context, string) failures.QueueRules {
		return failures.QueueRules{Others: []string{"max-length 5 drops the oldest"}}
	}
	server, err := failures.NewServer(o.store, failures.ServerConfig{Brokers: []failures.Broker{{Name: "main", Driver: o.Broker, Queues: queues, Rules: rules}}})
	o.must(err)
	var running sync.WaitGroup
	running.Go(func() { _ = server.Run(o.t.Context()) })
	o.t.Cleanup(running.Wait)
	o.waitUntil("store status", "holdfast serve last reported")
}

func (o *storeFixture) waitUntil(line, text string) {
	o.t.Helper()
	testenv.Eventually(o.t, time.Minute, line+" says "+text, func() bool {
		r := o.run(strings.Fields(line)...)
		return strings.Contains(r.out+r.errOut, text)
	})
}

// runLine runs a line as a shell reads it.
func (o *storeFixture) runLine(line string, code int, contains ...string) result {
	o.t.Helper()
	args := strings.Fields(line)
	if strings.Contains(line, "'") {
		out, err := exec.Command("bash", "-c", `printf '%s\0' `+line).Output()
		o.must(err)
		args = strings.Split(strings.TrimSuffix(string(out), "\x00"), "\x00")
	}
	r := o.run(args...)
	o.t.Logf("$ holdfast %s\n%.2000s%.2000s", line, r.out, r.errOut)
	o.want(r, code, contains...)
	return r
}

// planOfSuggestedReplay runs the dry run that r suggests, and returns the command that plans the same.
func (o *storeFixture) planOfSuggestedReplay(r result) string {
	o.t.Helper()
	line := o.suggestedCommand(r, "replay")
	o.runLine(line, cmdutil.ExitOK, "this works on the failure store")
	return strings.NewReplacer("replay", "plan new", "--dry-run", "--why fixed").Replace(line)
}

// suggestedCommand returns the command with this verb that r has printed.
func (o *storeFixture) suggestedCommand(r result, verb string) string {
	o.t.Helper()
	m := regexp.MustCompile(`holdfast (` + verb + `.*)`).FindStringSubmatch(r.out + r.errOut)
	if m == nil {
		o.t.Fatalf("no %s is suggested:\n%s%s", verb, r.out, r.errOut)
	}
	return strings.Replace(m[1], "REASON", "fixed", 1)
}

func TestGroups_gives_the_overview(t *testing.T) {
	inBothForms(t, func(t *testing.T, o *storeFixture) {
		o.runLine("groups", cmdutil.ExitOK, "Nothing has arrived yet. To begin")
		bank, _ := o.storeUsualFailures()
		r := o.runLine("groups", cmdutil.ExitOK, "Failed: 4 messages in 2 groups. The first has 3", "with release 1.43", "3  NEW  bank # is down", "arrived 4 = failed 4. The counters add up.", "no holdfast serve runs on this store")
		o.runLine("groups --limit 1", cmdutil.ExitOK, "and 1 smaller group")
		o.runLine("groups set "+bank[:4]+" --resolved --owner payments --why fixed", cmdutil.ExitOK)
		o.storeFailures(strings.Fields(strings.Repeat("x ", 10))...)
		o.storeFailures("bank 3 is down")
		o.runLine("groups", cmdutil.ExitOK, "BACK  bank", "resolved by anna", "owner payments", "GROWING  x")
		o.runLine(o.planOfSuggestedReplay(r), cmdutil.ExitOK, "replay of 3 messages", "1 newer one is not part of this", "no holdfast serve runs on this store")
		o.runLine(o.suggestedCommand(r, "groups show"), cmdutil.ExitOK, "3 (3), 4 (1)", "group changed", "replay planned")
	})
}

func TestGroups_are_joined_parted_and_split(t *testing.T) {
	inBothForms(t, func(t *testing.T, o *storeFixture) {
		bank, file := o.storeUsualFailures()
		r := o.runLine("groups join "+file+" "+bank, cmdutil.ExitOK)
		o.runLine("groups", cmdutil.ExitOK, "4 messages in 1 group")
		o.runLine("messages group:"+file, cmdutil.ExitOK, file+" is only a part of group "+bank+", which has 4 matching messages", "messages group:"+bank)
		o.runLine(o.planOfSuggestedReplay(o.runLine("groups group:"+file, cmdutil.ExitOK)), cmdutil.ExitOK, "replay of 1 message")
		o.runLine(o.suggestedCommand(r, "groups part"), cmdutil.ExitOK)
		o.runLine("groups split "+bank+" 7", cmdutil.ExitUsage)
		o.runLine("groups split "+bank+" body.nothing", cmdutil.ExitUsage, "missing, hidden or unreadable")
		o.runLine("groups show "+bank, cmdutil.ExitOK, "all 3 have")
		o.runLine("messages", cmdutil.ExitOK, "ORD-2")
		o.runLine("messages --columns body,key --limit 1", cmdutil.ExitOK, "ORD-4", "--columns")
		o.runLine("messages --columns order", cmdutil.ExitUsage, "body.PATH")
		o.runLine("groups split "+bank+" 1", cmdutil.ExitOK)
		o.runOnDatabase("store reread", cmdutil.ExitOK)
		split := strings.TrimPrefix(o.suggestedCommand(o.runLine("groups", cmdutil.ExitOK), "groups show"), "groups show ")
		o.runLine("replay --group "+split, cmdutil.ExitIncomplete, "the failure store has 2 failed messages")
		o.runLine("parked --group "+split, cmdutil.ExitOK, "the failure store has 2 failed messages")
		o.runLine("groups", cmdutil.ExitOK, "4 messages in 3 groups")
		o.runLine(o.suggestedCommand(o.runLine("audit --actor anna --limit 1", cmdutil.ExitOK, "reread started"), "audit"), cmdutil.ExitOK, "group split")
	})
}

func TestMessages_pages_and_says_which_kind_of_empty(t *testing.T) {
	inBothForms(t, func(t *testing.T, o *storeFixture) {
		o.storeUsualFailures()
		r := o.runLine(`messages '"is down"' since:1h --limit 2`, cmdutil.ExitOK, "2 of 3 messages shown", " since:20")
		o.runLine(o.suggestedCommand(r, "messages"), cmdutil.ExitOK, "c0000001", "1 of 3")
		o.runLine("messages bank host:b7", cmdutil.ExitOK, "Nothing matches in the store", "Without host:b7, it would be 3 messages")
		o.runLine("messages state:all", cmdutil.ExitOK, "replay upto:4 --dry-run")
		o.runLine("messages colour:red", cmdutil.ExitUsage, "no field")
		o.runLine("plan new ORD-4 --discard --why test", cmdutil.ExitOK)
		o.runLine("plan start 1", cmdutil.ExitOK, "discarded 1")
		o.runLine(o.suggestedCommand(o.runLine("messages ORD-4", cmdutil.ExitOK, "In other states, it would be 1 message"), "messages"), cmdutil.ExitOK, "discarded")
		o.park("orders.parked", "long", func(_ *broker.Capture, m *broker.Message) {
			m.Body = []byte(strings.Repeat(" ", failures.Searched) + "needle")
		})
		o.drainOnce("orders.parked")
		o.runLine("messages needle", cmdutil.ExitOK, "not everything was read", "leaves out 1 new message")
		o.must(o.store.CatchUp(t.Context()))
		o.runLine("messages needle", cmdutil.ExitOK, "only their first")
	})
}

func TestShow_finds_a_stored_message_by_any_name(t *testing.T) {
	inBothForms(t, func(t *testing.T, o *storeFixture) {
		o.storeUsualFailures()
		for _, ref := range []string{"2", "#2", "c0000002", "c0000002-cap", "m-c0000002-capture", "orders c0000002", "orders #2"} {
			o.runLine("show "+ref, cmdutil.ExitOK, "message 2, failed", "ORD-2")
		}
		o.runLine("show c0000002-x", cmdutil.ExitIncomplete, "no such message")
		o.runLine(o.suggestedCommand(o.runLine("show ORD-3", cmdutil.ExitIncomplete), "messages"), cmdutil.ExitOK, "bank 4")
		for _, id := range []string{"twins-of-a-crash", "twins-of-a-crash", "twins-of-another", "3"} {
			o.park("orders.parked", id)
		}
		o.storeFailures()
		o.runLine("show twins-of", cmdutil.ExitIncomplete, "several messages fit")
		o.runLine("show twins-of-a-crash", cmdutil.ExitOK, "message 6,", "message 5 is another copy")
		o.runLine("show 3", cmdutil.ExitOK, "ORD-3", "it is an id, too")
	})
}

func TestPlan_refuses_what_cannot_work(t *testing.T) {
	inBothForms(t, func(t *testing.T, o *storeFixture) {
		o.storeUsualFailures()
		for line, text := range map[string]string{
			"new bank": "give --why", "new --why x": "or --all", "new bank --why x --in-doubt no": "again or ask", "new bank --why x --rate -1": "a rate",
			"new bank --why x --edit": "exactly one", "new bank --why x --discard --refuse-keys a": "discard", "start x": "by its number", "rate 1": "PLAN N",
		} {
			o.runLine("plan "+line, cmdutil.ExitUsage, text)
		}
		o.runLine("plan new nothing --why x", cmdutil.ExitIncomplete, "no message matches")
		o.runLine("plan new bank --why x --limit 2", cmdutil.ExitOK, "1 beyond the limit")
		o.runLine("plan new ORD-1 --why x", cmdutil.ExitIncomplete, "1 in plan 1", "nothing was planned")
		o.runLine("plan undo 1", cmdutil.ExitIncomplete, "only a discard")
	})
}

func TestPlan_is_steered_without_a_serve(t *testing.T) {
	inBothForms(t, func(t *testing.T, o *storeFixture) {
		o.storeUsualFailures()
		o.runLine("plan new --all --why x", cmdutil.ExitOK)
		o.runLine("plan start 1 --wait=1ms", cmdutil.ExitIncomplete, "no holdfast serve runs on this store", "has not reached 4 messages")
		o.runLine("plan rate 1 50", cmdutil.ExitOK, "50 a second")
		o.runLine("plan pause 1 --why lunch", cmdutil.ExitOK, "paused: lunch")
		o.runOnDatabase("store status --recount", cmdutil.ExitIncomplete, "paused", "no holdfast serve runs on this store, or it cannot write to the database", "the rows agree")
		o.runLine("plan cancel 1", cmdutil.ExitOK, "not reached 4")
		o.runLine("plan list", cmdutil.ExitOK, "cancelled")
	})
}

func TestPlan_warns_of_what_a_serve_sees(t *testing.T) {
	inBothForms(t, func(t *testing.T, o *storeFixture) {
		o.storeUsualFailures()
		o.serve("orders.parked", "typo")
		o.runLine("plan new file --to-queue gone --why x", cmdutil.ExitOK)
		o.waitUntil("plan show 1", "gone cannot take messages now")
		o.runLine("plan new bank --no-trial --why x", cmdutil.ExitOK)
		o.waitUntil("plan show 2", "nobody consumes orders")
		o.runLine("plan show 2", cmdutil.ExitOK, "max-length 5")
		o.runLine("plan start 2", cmdutil.ExitOK)
		o.waitUntil("plan show 2", "sent, expects news")
		o.runLine("plan show 2 --wait=1ms", cmdutil.ExitNoNews, "no news yet 3")
		o.waitUntil("groups", "new failures in typo on main do not reach the store")
	})
}

func TestPlan_shows_an_edit_to_its_approver(t *testing.T) {
	inBothForms(t, func(t *testing.T, o *storeFixture) {
		o.storeUsualFailures()
		o.must(o.store.SetPolicy(t.Context(), failures.Policy{Approval: true}, failures.Act{By: "admin"}))
		edit := strings.Fields("plan new number:1 --body - --set-header tenant=globex --why typo")
		o.want(o.runWith(`{"order":`, edit...), cmdutil.ExitUsage, "not JSON")
		o.want(o.runWith(`{"order":"ORD-9","odd":1}`, edit...), cmdutil.ExitOK)
		o.runLine("plan start 1", cmdutil.ExitOK, "needs the approval")
		approve := o.suggestedCommand(o.runLine("plan approve 1 --yes", cmdutil.ExitUsage, `-   "order": "ORD-1"`, `+   "order": "ORD-9"`, "+ tenant: globex"), "plan approve")
		o.runLine(approve, cmdutil.ExitIncomplete, "somebody else")
		o.vars["HOLDFAST_ACTOR"] = "ben"
		o.runLine("plan show 1 --body", cmdutil.ExitOK, `{"order":"ORD-9","odd":1}`)
		o.runLine(approve, cmdutil.ExitOK, "approved by ben")

		o.runLine("plan new file --discard --why x", cmdutil.ExitOK)
		o.runLine("plan start 2", cmdutil.ExitOK, "needs the approval")
		o.vars["HOLDFAST_ACTOR"], o.env.StdinTerminal = "anna", true
		o.want(o.runWith("n\n", "plan", "approve", "2"), cmdutil.ExitIncomplete)
		o.want(o.runWith("y\n", "plan", "approve", "2"), cmdutil.ExitOK, "discarded 1")
	})
}

func TestStoreCommands_escape_hostile_texts(t *testing.T) {
	inBothForms(t, func(t *testing.T, o *storeFixture) {
		const evil = "e\x1b[2J\u202e\u009b\r\a$(x)"
		o.vars["NO_COLOR"] = "1"
		lines := []string{"groups", "messages", "show 1", "plan show 1", "plan show 1 --messages", "plan list", "audit", "store status"}
		if o.console == nil { // a console refuses such a name, and cannot scan a queue
			o.vars["HOLDFAST_ACTOR"] = evil
			lines = append(lines, "parked", "peek orders")
		}
		o.park("orders.parked", "hostile", func(c *broker.Capture, m *broker.Message) {
			c.Error, c.Release, c.Host, c.Origin.Queue, c.FailedAt = evil+` "`+evil+`"`, evil, evil, evil, time.Now()
			m.ID, m.ContentType, m.Body, m.Headers[evil] = evil, "", []byte(strings.Repeat(evil, 30_000)), strings.Repeat(evil, 30_000)
		})
		o.storeFailures()
		m, err := o.store.Messages.Get(t.Context(), 1)
		o.must(err)
		o.want(o.run("groups", "set", m.Group, "--note", evil, "--owner", evil, "--why", evil), cmdutil.ExitOK)
		o.want(o.run("plan", "new", "number:1", "--set-header", "a="+evil, "--why", evil), cmdutil.ExitOK)
		o.env.StdoutTerminal, o.env.Width = true, 100
		for _, line := range append(lines, "groups show "+m.Group) {
			text, objects := o.run(strings.Fields(line)...), o.run(strings.Fields(line+" --output json")...)
			if all := text.out + text.errOut + objects.out + objects.errOut; strings.ContainsAny(all, "\x1b\u202e\u009b\r\a") || len(text.out) > 200_000 || text.out == "" || objects.out == "" {
				t.Errorf("%s prints %d bytes: %.2000q", line, len(text.out), all)
			}
			for object := range strings.Lines(objects.out) {
				var v struct{ Type string }
				if err := json.Unmarshal([]byte(object), &v); err != nil || v.Type == "" {
					t.Errorf("%s: %.200q: %v", line, object, err)
				}
			}
		}
	})
}

func TestStoreCommands_find_the_default_store_and_create_none(t *testing.T) {
	t.Chdir(t.TempDir())
	f := newFake(t)
	f.env.OpenStore = app.OpenStore
	f.want(f.run("groups"), cmdutil.ExitUsage, "HOLDFAST_STORE")
	f.want(f.run("groups", "--store", "sqlite:typo.db"), cmdutil.ExitUsage, "no file typo.db")
	if files, _ := os.ReadDir("."); len(files) > 0 {
		t.Errorf("created %v", files)
	}
	if err := os.Mkdir(filepath.Dir(app.LocalFile), 0o700); err != nil {
		t.Fatal(err)
	}
	o := storeFixtureAt(t, app.LocalFile)
	o.storeUsualFailures()
	o.vars = map[string]string{"DATABASE_URL": "mysql://u:secret@127.0.0.1:1/"}
	o.runLine("groups", cmdutil.ExitOK, "4 messages")
	o.runLine("messages --store sqlite:"+app.LocalFile, cmdutil.ExitOK, "show 4 --store sqlite:"+app.LocalFile)
	o.runLine("parked", cmdutil.ExitOK, "4 messages")
	o.runLine("peek orders", cmdutil.ExitUsage, "without a broker: holdfast groups")
}

func TestStoreCommands_suggest_no_password(t *testing.T) {
	o := newStoreFixture(t)
	o.storeUsualFailures()
	o.env.OpenStore = func(ctx context.Context, _ app.StoreConfig) (app.Store, error) {
		return app.OpenStore(ctx, app.StoreConfig{URL: o.vars["HOLDFAST_STORE"]})
	}
	o.runLine("messages --store postgres://u:secret@h/db 3", cmdutil.ExitOK, "replay --filter 3 --filter upto:4 --dry-run --store URL")
}
