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
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/testenv"
)

// office is a fake with a failure store.
type office struct {
	*fake
	store *failures.Store
	vars  map[string]string
}

func newOffice(t *testing.T) *office {
	t.Helper()
	t.Parallel()
	return officeAt(t, filepath.Join(t.TempDir(), "store.db"))
}

func officeAt(t *testing.T, path string) *office {
	t.Helper()
	o := &office{fake: newFake(t), vars: map[string]string{"HOLDFAST_BROKER": "amqp://u:secret@h/", "HOLDFAST_STORE": "sqlite:" + path, "HOLDFAST_ACTOR": "anna"}}
	o.env.Getenv, o.env.OpenStore, o.env.Now = func(name string) string { return o.vars[name] }, app.OpenStore, time.Now
	db, err := app.OpenStore(t.Context(), app.StoreConfig{URL: "sqlite:" + path})
	o.ok(err)
	t.Cleanup(db.Close)
	o.store = failures.New(db)
	o.ok(o.store.Migrate(t.Context()))
	return o
}

func (o *office) ok(err error) {
	o.t.Helper()
	if err != nil {
		o.t.Fatal(err)
	}
}

// take drains a queue once, and leaves its messages unread.
func (o *office) take(queue string) {
	o.t.Helper()
	in, err := o.store.Intake(o.t.Context(), "main", queue)
	o.ok(err)
	ctx, cancel := context.WithCancel(o.t.Context())
	_ = o.Drain(ctx, queue, broker.Batch{Messages: 500, Bytes: 1 << 30, Wait: 20 * time.Millisecond}, func(ctx context.Context, all []*broker.Stored) error {
		o.ok(in.Keep(ctx, all))
		if depth, _ := o.Depth(ctx, queue); depth.Messages == 0 {
			cancel()
		}
		return nil
	})
	cancel()
}

// fail stores one message for each error.
func (o *office) fail(texts ...string) {
	o.t.Helper()
	status, err := o.store.Status(o.t.Context())
	o.ok(err)
	for i, text := range texts {
		n := int(status.Books.Arrived) + i + 1
		o.park("orders.parked", fmt.Sprintf("c%07d-capture", n), func(c *broker.Capture, m *broker.Message) {
			c.Error, c.Release, c.FailedAt = text, "1.43", time.Now()
			m.Body, m.ReplyTo = fmt.Appendf(nil, `{"order":"ORD-%d","odd":%d}`, n, n%2), "replies"
		})
	}
	o.take("orders.parked")
	o.ok(o.store.CatchUp(o.t.Context()))
}

func (o *office) usual() (bank, file string) {
	o.t.Helper()
	o.fail("bank 3 is down", "bank 3 is down", "bank 4 is down", "no such file")
	l, err := o.store.Groups.List(o.t.Context(), "", 2)
	o.ok(err)
	return l.Groups[0].ID, l.Groups[1].ID
}

func (o *office) serve(queues ...string) {
	o.t.Helper()
	limits := func(context.Context, string) []string { return []string{"max-length 5 drops the oldest"} }
	server, err := failures.NewServer(o.store, failures.ServerConfig{Brokers: []failures.Broker{{Name: "main", Driver: o.Broker, Queues: queues, Limits: limits}}})
	o.ok(err)
	var running sync.WaitGroup
	running.Go(func() { _ = server.Run(o.t.Context()) })
	o.t.Cleanup(running.Wait)
	o.until("store status", "holdfast serve last reported")
}

func (o *office) until(line, text string) {
	o.t.Helper()
	testenv.Eventually(o.t, time.Minute, line+" says "+text, func() bool {
		r := o.run(strings.Fields(line)...)
		return strings.Contains(r.out+r.errOut, text)
	})
}

// do runs a line as a shell reads it.
func (o *office) do(line string, code int, contains ...string) result {
	o.t.Helper()
	args := strings.Fields(line)
	if strings.Contains(line, "'") {
		out, err := exec.Command("bash", "-c", `printf '%s\0' `+line).Output()
		o.ok(err)
		args = strings.Split(strings.TrimSuffix(string(out), "\x00"), "\x00")
	}
	r := o.run(args...)
	o.t.Logf("$ holdfast %s\n%.2000s%.2000s", line, r.out, r.errOut)
	o.want(r, code, contains...)
	return r
}

// suggested returns the command with this verb that r has printed.
func (o *office) suggested(r result, verb string) string {
	o.t.Helper()
	m := regexp.MustCompile(`holdfast (` + verb + `.*)`).FindStringSubmatch(r.out + r.errOut)
	if m == nil {
		o.t.Fatalf("no %s is suggested:\n%s%s", verb, r.out, r.errOut)
	}
	return strings.Replace(m[1], "REASON", "fixed", 1)
}

func TestGroups_gives_the_overview(t *testing.T) {
	o := newOffice(t)
	o.do("groups", exitOK, "Nothing has arrived yet. To begin")
	bank, _ := o.usual()
	r := o.do("groups", exitOK, "Waiting: 4 messages in 2 groups. The first has 3", "with release 1.43", "3  NEW  bank # is down", "arrived 4 = waiting 4. It balances.", "no holdfast serve runs on this store")
	o.do("groups --limit 1", exitOK, "and 1 smaller group")
	o.do("groups set "+bank[:4]+" --resolved --owner payments --why fixed", exitOK)
	o.fail(strings.Fields(strings.Repeat("x ", 10))...)
	o.fail("bank 3 is down")
	o.do("groups", exitOK, "BACK  bank", "resolved by anna", "owner payments", "GROWING  x")
	o.do(o.suggested(r, "plan new"), exitOK, "replay of 3 messages", "1 newer one is not part of this", "no holdfast serve runs on this store")
	o.do(o.suggested(r, "groups show"), exitOK, "3 (3), 4 (1)", "group changed", "replay planned")
}

func TestGroups_are_joined_parted_and_split(t *testing.T) {
	o := newOffice(t)
	bank, file := o.usual()
	r := o.do("groups join "+file+" "+bank, exitOK)
	o.do("groups", exitOK, "4 messages in 1 group")
	o.do(o.suggested(o.do("groups group:"+file, exitOK), "plan new"), exitOK, "replay of 1 message")
	o.do(o.suggested(r, "groups part"), exitOK)
	o.do("groups split "+bank+" 7", exitUsage)
	o.do("groups split "+bank+" 1", exitOK)
	o.do("store reread", exitOK)
	split := strings.TrimPrefix(o.suggested(o.do("groups", exitOK), "groups show"), "groups show ")
	o.do("replay --group "+split, exitIncomplete, "the failure store has 2 waiting messages")
	o.do("parked --group "+split, exitOK, "the failure store has 2 waiting messages")
	o.do("groups", exitOK, "4 messages in 3 groups")
	o.do(o.suggested(o.do("audit --actor anna --limit 1", exitOK, "reread started"), "audit"), exitOK, "group split")
}

func TestMessages_pages_and_says_which_kind_of_empty(t *testing.T) {
	o := newOffice(t)
	o.usual()
	r := o.do(`messages '"is down"' since:1h --limit 2`, exitOK, "2 of 3 messages shown", " since:20")
	o.do(o.suggested(r, "messages"), exitOK, "c0000001", "1 of 3")
	o.do("messages bank host:b7", exitOK, "Nothing matches.", "Without host:b7, it would be 3 messages")
	o.do("messages state:all", exitOK, "plan new upto:4 --why")
	o.do("messages colour:red", exitUsage, "no field")
	o.do("plan new ORD-4 --discard --why test", exitOK)
	o.do("plan start 1", exitOK, "discarded 1")
	o.do(o.suggested(o.do("messages ORD-4", exitOK, "In other states, it would be 1 message"), "messages"), exitOK, "discarded")
	o.park("orders.parked", "long", func(_ *broker.Capture, m *broker.Message) {
		m.Body = []byte(strings.Repeat(" ", failures.Searched) + "needle")
	})
	o.take("orders.parked")
	o.do("messages needle", exitOK, "has read so far", "leaves out 1 new message")
	o.ok(o.store.CatchUp(t.Context()))
	o.do("messages needle", exitOK, "only their first")
}

func TestShow_finds_a_stored_message_by_any_name(t *testing.T) {
	o := newOffice(t)
	o.usual()
	for _, ref := range []string{"2", "#2", "c0000002", "c0000002-cap", "m-c0000002-capture", "orders c0000002", "orders #2"} {
		o.do("show "+ref, exitOK, "message 2, waiting", "ORD-2")
	}
	o.do("show c0000002-x", exitIncomplete, "no such message")
	o.do(o.suggested(o.do("show ORD-3", exitIncomplete), "messages"), exitOK, "bank 4")
	for _, id := range []string{"twins-of-a-crash", "twins-of-a-crash", "twins-of-another", "3"} {
		o.park("orders.parked", id, nil)
	}
	o.fail()
	o.do("show twins-of", exitIncomplete, "several messages fit")
	o.do("show twins-of-a-crash", exitOK, "message 6,", "message 5 is another copy")
	o.do("show 3", exitOK, "ORD-3", "it is an id, too")
}

func TestPlan_refuses_what_cannot_work(t *testing.T) {
	o := newOffice(t)
	o.usual()
	for line, text := range map[string]string{
		"new bank": "give --why", "new --why x": "or --all", "new bank --why x --in-doubt no": "again or ask", "new bank --why x --rate -1": "a rate",
		"new bank --why x --edit": "exactly one", "new bank --why x --discard --refuse-keys a": "discard", "start x": "by its number", "rate 1": "PLAN N",
	} {
		o.do("plan "+line, exitUsage, text)
	}
	o.do("plan new nothing --why x", exitIncomplete, "no message matches")
	o.do("plan new bank --why x --limit 2", exitOK, "1 beyond the limit")
	o.do("plan new ORD-1 --why x", exitIncomplete, "1 in plan 1", "nothing was planned")
	o.do("plan undo 1", exitIncomplete, "only a discard")
}

func TestPlan_is_steered_without_a_serve(t *testing.T) {
	o := newOffice(t)
	o.usual()
	o.do("plan new --all --why x", exitOK)
	o.do("plan start 1 --watch=1ms", exitIncomplete, "no holdfast serve runs on this store", "has not reached 4 messages")
	o.do("plan rate 1 50", exitOK, "50 a second")
	o.do("plan pause 1 --why lunch", exitOK, "paused: lunch")
	o.do("store status --recount", exitIncomplete, "paused", "no holdfast serve runs on this store, or it cannot write to the database", "the rows agree")
	o.do("plan cancel 1", exitOK, "not reached 4")
	o.do("plan list", exitOK, "cancelled")
}

func TestPlan_warns_of_what_a_serve_sees(t *testing.T) {
	o := newOffice(t)
	o.usual()
	o.serve("orders.parked", "typo")
	o.do("plan new file --to-queue gone --why x", exitOK)
	o.until("plan show 1", "gone cannot take messages now")
	o.do("plan new bank --no-trial --why x", exitOK)
	o.until("plan show 2", "nobody consumes orders")
	o.do("plan show 2", exitOK, "max-length 5")
	o.do("plan start 2", exitOK)
	o.until("plan show 2", "sent, waits for news")
	o.do("plan show 2 --watch=1ms", exitNoNews, "no news yet 3")
	o.until("groups", "new failures in typo on main do not reach the store")
}

func TestPlan_shows_an_edit_to_its_approver(t *testing.T) {
	o := newOffice(t)
	o.usual()
	o.ok(o.store.SetPolicy(t.Context(), failures.Policy{Approval: true}, failures.Act{By: "admin"}))
	edit := strings.Fields("plan new number:1 --body - --set-header tenant=globex --why typo")
	o.want(o.runWith(`{"order":`, edit...), exitUsage, "not JSON")
	o.want(o.runWith(`{"order":"ORD-9","odd":1}`, edit...), exitOK)
	o.do("plan start 1", exitOK, "waits for the approval")
	approve := o.suggested(o.do("plan approve 1 --yes", exitUsage, `-   "order": "ORD-1"`, `+   "order": "ORD-9"`, "+ tenant: globex"), "plan approve")
	o.do(approve, exitIncomplete, "somebody else")
	o.vars["HOLDFAST_ACTOR"] = "ben"
	o.do("plan show 1 --body", exitOK, `{"order":"ORD-9","odd":1}`)
	o.do(approve, exitOK, "approved by ben")

	o.do("plan new file --discard --why x", exitOK)
	o.do("plan start 2", exitOK, "waits for the approval")
	o.vars["HOLDFAST_ACTOR"], o.env.StdinTerminal = "anna", true
	o.want(o.runWith("n\n", "plan", "approve", "2"), exitIncomplete)
	o.want(o.runWith("y\n", "plan", "approve", "2"), exitOK, "discarded 1")
}

func TestStoreCommands_escape_hostile_texts(t *testing.T) {
	o := newOffice(t)
	const evil = "e\x1b[2J\u202e\u009b\r\a$(x)"
	o.vars["HOLDFAST_ACTOR"], o.vars["NO_COLOR"] = evil, "1"
	o.park("orders.parked", "hostile", func(c *broker.Capture, m *broker.Message) {
		c.Error, c.Release, c.Host, c.Origin.Queue, c.FailedAt = evil+` "`+evil+`"`, evil, evil, evil, time.Now()
		m.ID, m.ContentType, m.Body, m.Headers[evil] = evil, "", []byte(strings.Repeat(evil, 30_000)), strings.Repeat(evil, 30_000)
	})
	o.fail()
	m, err := o.store.Messages.Get(t.Context(), 1)
	o.ok(err)
	o.want(o.run("groups", "set", m.Group, "--note", evil, "--owner", evil, "--why", evil), exitOK)
	o.want(o.run("plan", "new", "number:1", "--set-header", "a="+evil, "--why", evil), exitOK)
	o.env.StdoutTerminal, o.env.Width = true, 100
	for _, line := range []string{"groups", "groups show " + m.Group, "messages", "show 1", "plan show 1", "plan show 1 --messages", "plan list", "audit", "store status", "parked", "peek orders"} {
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
}

func TestStoreCommands_find_the_default_store_and_create_none(t *testing.T) {
	t.Chdir(t.TempDir())
	f := newFake(t)
	f.env.OpenStore = app.OpenStore
	f.want(f.run("groups"), exitUsage, "HOLDFAST_STORE")
	f.want(f.run("groups", "--store", "sqlite:typo.db"), exitUsage, "no file typo.db")
	if files, _ := os.ReadDir("."); len(files) > 0 {
		t.Errorf("created %v", files)
	}
	if err := os.Mkdir(filepath.Dir(app.LocalFile), 0o700); err != nil {
		t.Fatal(err)
	}
	o := officeAt(t, app.LocalFile)
	o.usual()
	o.vars = map[string]string{"DATABASE_URL": "mysql://u:secret@h/"}
	o.do("groups", exitOK, "4 messages")
	o.do("messages --store sqlite:"+app.LocalFile, exitOK, "show 4 --store sqlite:"+app.LocalFile)
	o.do("parked", exitOK, "4 messages")
	o.do("peek orders", exitUsage, "without a broker: holdfast groups")
}

func TestStoreCommands_suggest_no_password(t *testing.T) {
	o := newOffice(t)
	o.usual()
	o.env.OpenStore = func(ctx context.Context, _ app.StoreConfig) (app.Store, error) {
		return app.OpenStore(ctx, app.StoreConfig{URL: o.vars["HOLDFAST_STORE"]})
	}
	o.do("messages --store postgres://u:secret@h/db 3", exitOK, "plan new 3 upto:4 --why REASON --store URL")
}
