package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rivo/uniseg"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/triage"
)

func width(s string) int { return uniseg.StringWidth(strings.TrimRight(s, "\n")) }

func TestReplay(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.parkMany(12)
	f.want(f.run("replay", "orders", "--dry-run", "--reason", "verdict"), cmdutil.ExitOK, "dry run: would replay 0 of 12 (not matching 12)")
	f.want(f.run("replay", "orders", "--dry-run"), cmdutil.ExitOK, "dry run: would replay 12 of 12")
	f.wantDepth("orders.parked", 12)
	f.want(f.run("replay", "orders", "--limit", "2"), cmdutil.ExitOK,
		"   2  bank down", "nobody consumes orders",
		"replayed 2, kept 10 (not reached 10), failed 0; replay id ")
	f.want(f.run("replay", "orders"), cmdutil.ExitOK, "replayed 10, kept 0, failed 0")
	f.want(f.run("replay", "orders"), cmdutil.ExitOK, "replayed 0, kept 0, failed 0")
	f.wantDepth("orders", 12)
}

func TestReplay_says_what_it_refuses(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.parkMany(1)
	f.park("orders.parked", "invitation", func(c *broker.Capture, _ *broker.Message) { c.Origin.Key = "invite.created" })
	f.park("orders.parked", "broken", func(c *broker.Capture, _ *broker.Message) { c.Reason = broker.ReasonMalformed })
	r := f.run("replay", "orders", "--refuse-keys", "invite.*")
	f.want(r, cmdutil.ExitIncomplete, "refused #2 invitation", `"invite.*", which is refused`, "refused #3 broken", "malformed",
		"replayed 1, kept 2 (refused 2), failed 0")
	r = f.run("replay", "orders", "--refuse-keys", "invite.*", "--output", "json")
	f.want(r, cmdutil.ExitIncomplete, `{"type":"refused","id":"invitation"`)
	var last struct {
		Refused, Kept int
		ReplayID      string `json:"replay_id"`
	}
	lines := strings.Split(strings.TrimSpace(r.out), "\n")
	if err := json.Unmarshal([]byte(lines[len(lines)-1]), &last); err != nil || last.Refused != 2 || last.Kept != 2 || last.ReplayID == "" {
		t.Errorf("result %+v, %v", last, err)
	}
	f.want(f.run("replay", "orders", "--malformed", "--refuse-keys", "invite.*"), cmdutil.ExitIncomplete, "replayed 1, kept 1 (refused 1)")
	f.wantDepth("orders.parked", 1)
	f.park("orders.parked", "comma", func(c *broker.Capture, _ *broker.Message) { c.Origin.Key = "token,reset" })
	f.want(f.run("replay", "orders", "--refuse-keys", "token,*", "--refuse-keys", "invite.*"), cmdutil.ExitIncomplete, "replayed 0, kept 2 (refused 2)")
}

func TestReplay_into_a_queue_that_is_not_there(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.parkMany(1)
	f.DeleteQueue("orders")
	f.want(f.run("replay", "orders"), cmdutil.ExitUsage, "the target orders")
	f.wantDepth("orders.parked", 1)
}

func TestReplay_of_a_copy_that_fails(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.parkMany(3)
	f.RefuseCopies(1)
	f.want(f.run("replay", "orders"), cmdutil.ExitIncomplete, "failed #1 capture-01", "replayed 2, kept 1, failed 1", "the broker refused 1 message", "run the same command again")
	f.wantDepth("orders.parked", 1)
	f.RefuseCopies(1)
	f.want(f.run("replay", "orders", "--output", "json"), cmdutil.ExitIncomplete, `{"type":"failed","id":"capture-01"`, `"failed":1`)
}

func TestReplay_to_origin_warns(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.parkMany(1)
	f.want(f.run("replay", "orders", "--to", "origin"), cmdutil.ExitIncomplete, "every subscriber", "refused #1 capture-01", `nothing is bound to exchange "shop"`)
	f.Bind("shop", "orders.created", "orders")
	f.want(f.run("replay", "orders", "--to", "origin"), cmdutil.ExitOK, "replayed 1")
}

// TestReplay_to_origin_shows_where_to before it asks: a producer may have said it.
func TestReplay_to_origin_shows_where_to(t *testing.T) {
	t.Parallel()
	f := newFake(t).terminal()
	f.parkMany(2)
	f.park("orders.parked", "forged", func(c *broker.Capture, _ *broker.Message) {
		c.Origin.Exchange, c.Origin.Key = "treasury", "payouts.execute"
	})
	f.park("orders.parked", "default", func(c *broker.Capture, _ *broker.Message) { c.Origin.Exchange, c.Origin.Key = "", "payouts" })
	for _, exchange := range []string{"shop", "treasury"} {
		f.Bind(exchange, "orders.created", "orders")
	}
	f.DeclareQueue("payouts")
	all := []string{`2 to exchange "shop" key "orders.created"`, `1 to exchange "treasury" key "payouts.execute"`, `1 to queue "payouts"`}
	r := f.runWith("n\n", "replay", "orders", "--to", "origin")
	f.want(r, cmdutil.ExitIncomplete, append(all, "Replay 4 messages to the exchanges they came from? [y/N]")...)
	if strings.Index(r.errOut, "treasury") > strings.Index(r.errOut, "[y/N]") {
		t.Error("it asks first")
	}
	f.want(f.run("replay", "orders", "--to", "origin", "--dry-run"), cmdutil.ExitOK, all...)
	f.wantDepth("orders.parked", 4)
	for i := range 20 { // as many targets as replay lists one by one
		f.park("orders.parked", fmt.Sprint("key-", i), func(c *broker.Capture, _ *broker.Message) { c.Origin.Key = fmt.Sprint("orders.", i) })
	}
	f.want(f.runWith("n\n", "replay", "orders", "--to", "origin"), cmdutil.ExitIncomplete, `22 to exchange "shop", 21 keys`, `1 to exchange "treasury", 1 key`, `1 to queue "payouts"`)
}

// TestUntrustedTextIsEscapedOnATerminal as it is.
func TestUntrustedTextIsEscapedOnATerminal(t *testing.T) {
	t.Parallel()
	const evil = "\x1b]0;x\a\u009b2J\u202egnp"
	f := newFake(t)
	f.park("orders.parked", "evil", func(c *broker.Capture, m *broker.Message) {
		m.Body, c.Error, m.CorrelationID, m.Headers["x"+evil] = []byte(evil), evil, evil, evil
	})
	if r := f.run("show", "orders", "evil", "--body"); r.out != evil {
		t.Errorf("into a pipe the body is %q", r.out)
	}
	f.terminal()
	for _, line := range []string{"show orders evil --body", "show orders evil", "show orders evil --output json", "peek orders --output json", "parked orders", "export orders"} {
		if r := f.run(strings.Fields(line)...); r.code != cmdutil.ExitOK || strings.ContainsAny(r.out, "\a\u009b\u202e") || strings.Contains(r.out, "\x1b]") {
			t.Errorf("%s ends with %d and writes %q", line, r.code, r.out)
		}
	}
}

func TestReplay_from_elsewhere(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.park("orders.dlq", "mine")
	f.park("orders.dlq", "theirs", func(c *broker.Capture, _ *broker.Message) { c.Origin.Queue = "bills" })
	f.want(f.run("replay", "orders", "--from", "orders.dlq"), cmdutil.ExitOK, "replayed 1, kept 1 (of other queues 1)")
	f.want(f.run("replay", "bills", "--from", "orders.dlq", "--to-queue", "orders"), cmdutil.ExitOK, "replayed 1, kept 0")
}

func TestReplay_asks_on_a_terminal(t *testing.T) {
	t.Parallel()
	f := newFake(t).terminal()
	f.parkMany(3)
	r := f.runWith("n\n", "replay", "orders")
	f.want(r, cmdutil.ExitIncomplete, "Replay 3 messages to orders? [y/N]", "nothing was done")
	f.wantDepth("orders.parked", 3)
	r = f.runWith("y\n", "replay", "orders", "--limit", "1")
	f.want(r, cmdutil.ExitOK, "Replay 1 message to orders? [y/N]", "replayed 1")
	r = f.run("replay", "orders", "--yes")
	f.want(r, cmdutil.ExitOK, "replayed 2", "\x1b[K")
	if strings.Contains(r.errOut, "[y/N]") {
		t.Error("asked in spite of --yes")
	}
}

func TestResume(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	held := func(c *broker.Capture, _ *broker.Message) { c.Reason, c.Lap = "", 2 }
	f.park("orders.hold", "held-1", held)
	f.park("orders.hold", "held-2", held)
	f.want(f.run("resume", "orders", "--id", "held-3"), cmdutil.ExitIncomplete, "no such message: held-3")
	f.want(f.run("resume", "orders", "--limit", "1"), cmdutil.ExitOK, "moving 1 of 2 held messages back to orders", "resumed 1, kept 1")
	f.want(f.run("resume", "orders"), cmdutil.ExitOK, "resumed 1, kept 0, failed 0")
	f.want(f.run("resume", "orders", "--id", "held-1"), cmdutil.ExitIncomplete, "no such message: held-1")
	if m := f.Messages("orders"); len(m) != 2 || m[0].Capture == nil || m[0].Capture.Lap != 2 {
		t.Errorf("back in the queue: %+v", m)
	}
}

// TestDiscard_of_an_id_that_different_messages_have: a producer has sent one event to two tenants.
func TestDiscard_of_an_id_that_different_messages_have(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.park("orders.parked", "one-event")
	f.park("orders.parked", "one-event", func(_ *broker.Capture, m *broker.Message) { m.Headers["tenant"] = "globex" })
	f.want(f.run("discard", "orders", "--id", "one-event", "--yes"), cmdutil.ExitIncomplete, "nothing was discarded", "by its position")
	f.wantDepth("orders.parked", 2)
	f.want(f.run("replay", "orders", "--id", "one-event", "--dry-run"), cmdutil.ExitOK, "refused #2", "by its new position, which peek shows")
	f.want(f.run("peek", "orders", "--id", "one-event"), cmdutil.ExitOK, "2 of 2 shown")
	f.want(f.run("parked", "orders", "--id", "one-event"), cmdutil.ExitOK, "   2  bank down")
	f.want(f.run("discard", "orders", "--id", "one-event", "--header", "tenant=globex", "--yes"), cmdutil.ExitOK, "discarded 1, kept 1")
	f.park("orders.parked", "one-event") // the copy that a crash leaves
	f.want(f.run("discard", "orders", "--id", "one-event", "--yes"), cmdutil.ExitOK, "discarded 2, kept 0")
}

func TestDiscard(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.parkMany(3)
	f.want(f.run("discard", "orders"), cmdutil.ExitUsage, "   3  bank down", "give --yes")
	f.want(f.run("discard", "orders", "--dry-run"), cmdutil.ExitOK, "would discard 3 of 3")
	f.want(f.run("discard", "orders", "--dry-run", "--output", "json"), cmdutil.ExitOK, `"dry_run":true,"total":3,"moved":3`)
	f.wantDepth("orders.parked", 3)
	f.want(f.run("discard", "orders", "--yes", "--id", "capture-02"), cmdutil.ExitOK, "   1  bank down", "discarded 1, kept 2 (not matching 2)")
	f.wantDepth("orders.parked", 2)
	f.terminal()
	f.want(f.runWith("no\n", "discard", "orders"), cmdutil.ExitIncomplete, "This cannot be undone", "nothing was done")
	f.wantDepth("orders.parked", 2)
}

// TestDiscard_takes_only_what_was_counted: while the question waits, others take the places of
// the messages that it is about.
func TestDiscard_takes_only_what_was_counted(t *testing.T) {
	t.Parallel()
	for _, filter := range [][]string{nil, {"--error", "bank"}} {
		f := newFake(t).terminal()
		f.parkMany(3)
		f.env.Stdin = promptReader(func() string {
			if _, err := f.Sift(t.Context(), "orders.parked", broker.SiftOptions{}, func(context.Context, *broker.Stored) (broker.Action, error) {
				return broker.Action{Verb: broker.VerbDrop}, nil
			}); err != nil {
				t.Error(err)
			}
			for i := range 3 {
				f.park("orders.parked", fmt.Sprint("another-", i))
			}
			return "y\n"
		})
		f.want(f.run(append([]string{"discard", "orders"}, filter...)...), cmdutil.ExitIncomplete, "Discard 3 messages from orders.parked?", "discarded 0, kept 0, failed 0, gone 3", "could not be found")
		f.wantDepth("orders.parked", 3)
	}
}

// promptReader is a user who does something before answering.
type promptReader func() string

func (a promptReader) Read(b []byte) (int, error) { return copy(b, a()), nil }

func TestJSONOutputAlwaysHasAResultLine(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.parkMany(1)
	for line, code := range map[string]int{
		"replay --group 5b0c8f2a91de": cmdutil.ExitOK, "replay nowhere": cmdutil.ExitUsage, "replay orders --id nobody": cmdutil.ExitIncomplete, "discard orders": cmdutil.ExitUsage,
		"discard nowhere --yes": cmdutil.ExitUsage, "discard orders --id nobody --yes": cmdutil.ExitIncomplete, "export --group 5b0c8f2a91de --file none": cmdutil.ExitOK,
	} {
		r := f.run(append(strings.Fields(line), "--output", "json")...)
		f.want(r, code, `{"type":"result","verb":"`)
		if n := strings.Count(r.out, "\n"); n != 1 {
			t.Errorf("%s: %d lines", line, n)
		}
	}
	f.want(f.run("replay", "orders", "--id", "nobody"), cmdutil.ExitIncomplete, "no such message: nobody")
	f.wantDepth("orders.parked", 1)
}

func TestExport(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.parkMany(3)
	dir := t.TempDir()
	r := f.run("export", "orders")
	f.want(r, cmdutil.ExitOK, "exported 3 messages")
	if n := strings.Count(r.out, "\n"); n != 3 {
		t.Errorf("%d lines on stdout, want 3", n)
	}
	path := filepath.Join(dir, "orders.jsonl")
	f.want(f.run("export", "orders", "--file", path, "--remove", "--limit", "2"), cmdutil.ExitOK, "removing, once they are on disk, 2 of 3", "exported 2, kept 1")
	f.wantDepth("orders.parked", 1)
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	first, _, _ := strings.Cut(string(b), "\n")
	var e triage.Entry
	if err := json.Unmarshal([]byte(first), &e); err != nil || e.ID != "capture-01" || string(e.Body) != `{"id":"capture-01"}` {
		t.Errorf("entry %+v, %v", e, err)
	}
	f.want(f.run("export", "orders", "--file", path, "--remove"), cmdutil.ExitUsage, "exists: give another name")
	f.want(f.run("export", "orders", "--file", filepath.Join(dir, "no", "where")), cmdutil.ExitUsage, "no such file or directory")
	f.wantDepth("orders.parked", 1)
}

func TestAnswer(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.DeclareQueue("caller")
	request := func(to string) func(*broker.Capture, *broker.Message) {
		return func(_ *broker.Capture, m *broker.Message) { m.ReplyTo, m.CorrelationID = to, "c-1" }
	}
	f.park("orders.parked", "request-1", request("caller"))
	f.park("orders.parked", "request-2", request("caller"))
	f.park("orders.parked", "request-3", request("gone"))
	f.want(f.run("answer", "orders", "request-1", "--body", "42"), cmdutil.ExitOK, "answered request-1")
	f.want(f.runWith("from stdin", "answer", "orders", "request-2", "--output", "json"), cmdutil.ExitOK, `"verb":"answered"`, `"correlation_id":"c-1"`)
	f.want(f.run("answer", "orders", "request-3", "--body", "42"), cmdutil.ExitIncomplete, "the caller is gone", "stays")
	f.want(f.run("answer", "orders", "request-9", "--body", "42"), cmdutil.ExitIncomplete, "no such message")
	f.want(f.run("answer", "orders", "request-3", "--file", "/does/not/exist"), cmdutil.ExitUsage, "no such file")
	got := f.Messages("caller")
	if len(got) != 2 || string(got[0].Message.Body) != "42" || string(got[1].Message.Body) != "from stdin" {
		t.Errorf("the caller got %+v", got)
	}
	if got[0].Message.ContentType != "application/json" {
		t.Errorf("content type %q, want the request's", got[0].Message.ContentType)
	}
	f.wantDepth("orders.parked", 1)
	f.terminal()
	f.want(f.run("answer", "orders", "request-3"), cmdutil.ExitUsage, "what is the answer?")
	f.park("orders.parked", "request-4", request("caller"))
	f.want(f.runWith("n\n", "answer", "orders", "request-4", "--body", "42"), cmdutil.ExitIncomplete, `reply in queue "caller"`, "nothing was done")
	f.wantDepth("orders.parked", 2)
}

// TestReplay_to_a_queue_that_does_not_keep_messages: they were safe until then.
func TestReplay_to_a_queue_that_does_not_keep_messages(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.parkMany(1)
	f.env.Open = func(context.Context, app.Config) (app.Broker, error) {
		return sideEffectBroker{Broker: f.Peer(), depth: broker.Depth{Keeps: time.Minute}}, nil
	}
	f.want(f.run("replay", "orders"), cmdutil.ExitUsage, "nobody consumes orders now", "removed from there after 1m0s", "start the service first")
	f.want(f.run("replay", "orders", "--yes"), cmdutil.ExitUsage, "--accept-risk expiry")
	f.want(f.run("replay", "orders", "--dry-run"), cmdutil.ExitOK, "this is refused", "would replay 0 of")
	f.want(f.run("replay", "orders", "--accept-risk=all"), cmdutil.ExitUsage, "overflow expiry")
	f.want(f.run("replay", "orders", "--accept-risk=expiry"), cmdutil.ExitOK, "replayed 1")
}

func TestReplay_does_not_promise_that_expiring_copies_wait(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.parkMany(1)
	f.want(f.run("replay", "orders", "--expiration", "restart"), cmdutil.ExitOK, "the broker deletes each copy whose expiration ends there")
}

// noConsumerCountBroker is a broker that cannot see who consumes orders: it says so, or cannot count there at all.
type noConsumerCountBroker struct {
	sideEffectBroker
	err error
}

func (b noConsumerCountBroker) Depth(ctx context.Context, queue string) (broker.Depth, error) {
	if queue == "orders" {
		return broker.Depth{Blind: b.err == nil}, b.err
	}
	return b.sideEffectBroker.Depth(ctx, queue)
}

func TestReplay_does_not_warn_if_consumers_cannot_be_counted(t *testing.T) {
	t.Parallel()
	for _, err := range []error{nil, broker.ErrUnsupported} {
		f := newFake(t)
		f.parkMany(1)
		f.env.Open = func(context.Context, app.Config) (app.Broker, error) {
			return noConsumerCountBroker{sideEffectBroker{Broker: f.Peer()}, err}, nil
		}
		got := f.run("replay", "orders")
		f.want(got, cmdutil.ExitOK, "replayed 1,")
		if strings.Contains(got.errOut, "nobody consumes") {
			t.Errorf("with %v: %s", err, got.errOut)
		}
	}
}

// detourBroker is a broker whose copies only Holdfast's consumers get.
type detourBroker struct{ sideEffectBroker }

func (b detourBroker) Depth(ctx context.Context, queue string) (broker.Depth, error) {
	depth, err := b.Broker.Depth(ctx, queue)
	depth.Detour = true
	return depth, err
}

func TestReplay_warns_if_the_service_may_never_get_the_copies(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.parkMany(1)
	f.DeclareQueue("legacy")
	f.env.Open = func(context.Context, app.Config) (app.Broker, error) {
		return detourBroker{sideEffectBroker{Broker: f.Peer()}}, nil
	}
	f.want(f.run("replay", "orders", "--to-queue", "legacy", "--dry-run"), cmdutil.ExitOK, "would stay unread")
	if got := f.run("replay", "orders"); strings.Contains(got.errOut, "would stay unread") {
		t.Errorf("Holdfast has parked the message: %s", got.errOut)
	}
}

// TestReplay_of_messages_with_several_keys: the first key may lead to other queues only.
func TestReplay_of_messages_with_several_keys(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.Bind("shop", "orders.created", "orders")
	for header, keys := range map[string]any{
		"CC":      []any{"invite"},
		"BCC":     []any{"invite"},
		"x-death": []any{map[string]any{"queue": "orders", "routing-keys": []any{"orders.created", "invite"}}},
	} {
		f.park("orders.parked", "with-"+header, func(_ *broker.Capture, m *broker.Message) { m.Headers = map[string]any{header: keys} })
	}
	f.park("orders.parked", "a-mail", func(_ *broker.Capture, m *broker.Message) { m.Headers = map[string]any{"CC": "ann@example.com"} })
	f.want(f.run("replay", "orders", "--to", "origin", "--accept-origin"), cmdutil.ExitIncomplete, "several routing keys", "replayed 1, kept 3 (refused 3)")
	f.want(f.run("replay", "orders", "--refuse-keys", "invite"), cmdutil.ExitIncomplete, "replayed 0, kept 3 (refused 3)")
	f.want(f.run("replay", "orders"), cmdutil.ExitOK, "replayed 3,")
}

func TestReplay_to_origin_warns_of_copies_that_may_expire(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.parkMany(2)
	f.DeclareQueue("successor")
	f.Bind("shop", "orders.created", "successor")
	f.want(f.run("replay", "orders", "--to", "origin", "--expiration", "restart", "--limit", "1"), cmdutil.ExitOK, "nobody consumes orders", "the broker deletes each copy")
	f.DeleteQueue("orders")
	f.want(f.run("replay", "orders", "--to", "origin"), cmdutil.ExitOK, "replayed 1,")
}

// TestReplay_to_origin_of_a_copy_that_one_queue_refuses: the other queues keep theirs.
func TestReplay_to_origin_of_a_copy_that_one_queue_refuses(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.parkMany(2)
	f.Bind("shop", "orders.created", "orders")
	f.RefuseCopies(1)
	f.want(f.run("replay", "orders", "--to", "origin"), cmdutil.ExitIncomplete, "replayed 1, kept 1, failed 1", "the others may have got these copies")
}

func TestReplay_refuses_each_key_of_a_list(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.parkMany(1)
	for _, key := range []string{"invite", "reset"} {
		f.park("orders.parked", key, func(c *broker.Capture, _ *broker.Message) { c.Origin.Key = key + ".sent" })
	}
	f.want(f.run("replay", "orders", "--refuse-keys", "invite.*, reset.*,"), cmdutil.ExitIncomplete, "replayed 1, kept 2 (refused 2)")
}

func TestOneOfSeveralIDsIsMissing(t *testing.T) {
	t.Parallel()
	for _, verb := range []string{"replay", "discard", "export"} {
		f := newFake(t)
		f.parkMany(4)
		f.want(f.run(verb, "orders", "--id", "capture-01", "--id", "typo", "--yes"), cmdutil.ExitIncomplete, "ed 1", "no such message: typo\n")
		f.want(f.run(verb, "orders", "--id", "capture-02", "--id", "capture-03", "--yes"), cmdutil.ExitOK, "ed 2")
		f.want(f.run(verb, "orders", "--id", "#1", "--id", "#9", "--limit", "1", "--yes"), cmdutil.ExitOK, "ed 1")
	}
}

// Another client's unacknowledged messages are not counted, so #1 is a message that nobody has meant.
func TestPositionsAreRefusedWhileAnotherClientReads(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.parkMany(3)
	f.env.Open = func(context.Context, app.Config) (app.Broker, error) {
		return sideEffectBroker{Broker: f.Peer(), depth: broker.Depth{Consumers: 1}}, nil
	}
	for _, args := range [][]string{
		{"discard", "orders", "--id", "#1", "--yes"},
		{"replay", "orders", "--id", "capture-02", "--id", "#1"},
		{"edit", "orders", "#1", "--set-header", "tenant=acme"},
		{"answer", "orders", "#1", "--body", "42"},
	} {
		f.want(f.run(args...), cmdutil.ExitIncomplete, "a position may be another message's")
		f.wantDepth("orders.parked", 3)
	}
	f.want(f.run("discard", "orders", "--id", "capture-02", "--yes"), cmdutil.ExitIncomplete, "discarded 1")
}

func TestReplay_warns_against_reusing_positions(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.parkMany(4)
	f.RefuseCopies(1)
	f.want(f.run("replay", "orders", "--id", "#1", "--id", "#2"), cmdutil.ExitIncomplete, "replayed 1", "positions change")
}

func TestGiveBack_asks_if_only_Holdfast_would_see_the_messages(t *testing.T) {
	o := newStoreFixture(t)
	in, err := o.store.Intake(t.Context(), "default", "orders.dlq")
	o.must(err)
	o.must(in.Keep(t.Context(), []*broker.Stored{{Queue: "orders.dlq", Message: &broker.Message{}}}))
	o.vars["HOLDFAST_BROKER"] = "nats://h"
	o.env.Open = func(context.Context, app.Config) (app.Broker, error) {
		return detourBroker{sideEffectBroker{Broker: o.Peer()}}, nil
	}
	o.runLine("store give-back", cmdutil.ExitUsage, "only Holdfast sees them", "nothing was returned")
	o.runLine("store give-back --yes", cmdutil.ExitOK, "returned 1 message")
}

// interruptedBroker is a broker whose user gets a signal just when a scan ends.
type interruptedBroker struct {
	*membroker.Broker
	stop      func()
	afterMove bool // and not after a preview
}

func (b interruptedBroker) Sift(
	ctx context.Context, queue string, opts broker.SiftOptions, pick func(context.Context, *broker.Stored) (broker.Action, error),
) (broker.Sifted, error) {
	done, err := b.Broker.Sift(ctx, queue, opts, pick)
	if !b.afterMove || done.Kept < done.Seen {
		b.stop()
	}
	return done, err
}

func (f *fake) runStopped(afterMove bool, args ...string) result {
	ctx, stop := context.WithCancel(f.t.Context())
	defer stop()
	var out, errOut strings.Builder
	env := f.env
	env.Args, env.Stdin, env.Stdout, env.Stderr = args, strings.NewReader(""), &out, &errOut
	env.Open = func(context.Context, app.Config) (app.Broker, error) {
		return interruptedBroker{f.Peer(), stop, afterMove}, nil
	}
	code := Run(ctx, env)
	return result{code, out.String(), errOut.String()}
}

// newFakeWithTwoQueues has one parked message of orders, and one of bills.
func newFakeWithTwoQueues(t *testing.T) *fake {
	t.Helper()
	f := newFake(t)
	f.parkMany(1)
	f.DeclareQueue("bills")
	f.DeclareQueue("bills.parked")
	f.park("bills.parked", "bill", func(c *broker.Capture, _ *broker.Message) { c.Origin.Queue = "bills" })
	return f
}

func TestStopBetweenTwoQueuesIsNoSuccess(t *testing.T) {
	t.Parallel()
	f := newFakeWithTwoQueues(t)
	f.want(f.runStopped(true, "replay", "orders", "bills"), cmdutil.ExitIncomplete, "stopped before bills.parked")
	f.wantDepth("orders", 1)
	f.wantDepth("bills.parked", 1)
}

func TestStopSaysWhatIsUsedOfALimit(t *testing.T) {
	t.Parallel()
	for _, verb := range []string{"replay", "discard"} {
		f := newFakeWithTwoQueues(t)
		f.want(f.runStopped(true, verb, "orders", "bills", "--limit", "2", "--yes"), cmdutil.ExitIncomplete, "has used 1 of --limit 2")
	}
}

// These leave the messages where they are, so the next run begins with the same ones.
func TestBrowsingDoesNotUseUpALimit(t *testing.T) {
	t.Parallel()
	for _, args := range [][]string{
		{"replay", "--dry-run"},
		{"export", "--file", filepath.Join(t.TempDir(), "all.jsonl")},
	} {
		f := newFakeWithTwoQueues(t)
		got := f.runStopped(false, append(args, "orders", "bills", "--limit", "2")...)
		f.want(got, cmdutil.ExitIncomplete, "stopped")
		if text := fmt.Sprint(got); strings.Contains(text, "lower the limit") || strings.Contains(text, "to continue") {
			t.Errorf("%s: %s", args[0], text)
		}
	}
}
