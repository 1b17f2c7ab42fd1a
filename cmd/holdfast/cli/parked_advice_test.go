package cli

import (
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// suggested returns the arguments of the command that is printed for a purpose, as a shell reads them.
func (f *fake) suggested(r result, purpose string) []string {
	f.t.Helper()
	line := regexp.MustCompile(`(?m)^` + regexp.QuoteMeta(purpose) + `: +holdfast (.*)$`).FindStringSubmatch(r.errOut)
	if line == nil {
		f.t.Fatalf("no command for %q:\n%s%s", purpose, r.out, r.errOut)
	}
	out, err := exec.Command("bash", "-c", "printf '%s\\0' "+line[1]).Output()
	if err != nil {
		f.t.Fatal(err)
	}
	return strings.Split(strings.TrimSuffix(string(out), "\x00"), "\x00")
}

func (f *fake) runSuggested(r result, purpose string) result {
	f.t.Helper()
	return f.run(f.suggested(r, purpose)...)
}

func TestParked_suggests_a_replay_with_just_the_options_that_it_needs(t *testing.T) {
	t.Parallel()
	malformed := func(c *broker.Capture, _ *broker.Message) { c.Reason = broker.ReasonMalformed }
	for name, c := range map[string]struct {
		stage func(*fake)
		want  string
		sent  int
	}{
		"parked":         {func(f *fake) { f.parkMany(2) }, "replay orders", 2},
		"two places":     {func(f *fake) { f.parkMany(2); f.park("orders.dlq", "dead") }, "replay orders", 3},
		"some malformed": {func(f *fake) { f.parkMany(2); f.park("orders.parked", "bad", malformed) }, "replay --malformed orders", 3},
		"no origin":      {func(f *fake) { f.addBareDeadLetter(nil) }, "replay orders", 1},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFake(t)
			c.stage(f)
			listed := f.run("parked", "orders")
			if got := strings.Join(f.suggested(listed, "once fixed"), " "); got != c.want {
				t.Errorf("it suggests %s", got)
			}
			if lines := strings.Count(listed.out+listed.errOut, "\n"); lines > 10 {
				t.Errorf("%d lines for one error:\n%s%s", lines, listed.out, listed.errOut)
			}
			f.want(f.runSuggested(listed, "see one"), cmdutil.ExitOK, "; group ")
			f.want(f.runSuggested(listed, "once fixed"), cmdutil.ExitOK)
			f.wantDepth("orders", c.sent)
		})
	}
}

func TestParked_without_a_name_finds_the_queue_of_letters_without_an_origin(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.addBareDeadLetter(nil)
	f.want(f.run(without(f.suggested(f.run("parked"), "once fixed"), "--dry-run")...), cmdutil.ExitOK)
	f.wantDepth("orders", 1)
}

func TestParked_asks_for_the_queue_of_such_letters_if_their_place_is_shared(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.addBareDeadLetter(nil)
	f.waiting[1].Sources = []string{"orders", "shipping"}
	replay := f.suggested(f.run("parked", "orders"), "if they failed in orders")
	f.want(f.run(replay...), cmdutil.ExitOK, "also gets the dead letters of shipping")
	f.wantDepth("orders", 0)
	f.want(f.run(without(replay, "--dry-run")...), cmdutil.ExitOK)
	f.wantDepth("orders", 1)
}

func TestParked_names_an_archive_because_a_replay_leaves_it(t *testing.T) {
	t.Parallel()
	const archive = "orders.archive"
	f := newFake(t)
	f.DeclareQueue(archive)
	f.waiting = append(f.waiting, queues.FailureQueue{Name: archive, Role: queues.RoleDead, Evidence: queues.EvidenceRoute, Sources: []string{"orders"}, Counted: true})
	f.parkMany(2)
	f.park(archive, "old")
	listed := f.run("parked", "orders")
	f.want(listed, cmdutil.ExitOK, "2 parked, 1 parked in "+archive)
	f.runSuggested(listed, "once fixed")
	f.wantDepth("orders", 2)
	f.want(f.run(without(f.suggested(listed, "if "+archive+" is no archive"), "--dry-run")...), cmdutil.ExitOK)
	f.wantDepth("orders", 3)
}

func TestParked_suggests_no_replay_of_the_healthy_records_that_park_has_passed(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	byHand := func(id, text string) {
		f.park("orders.parked", id, func(c *broker.Capture, _ *broker.Message) {
			c.Reason = broker.ReasonVerdict
			c.Type = queues.ParkedByHandType
			c.Error = text
		})
	}
	for offset := range int64(4) {
		byHand(fmt.Sprint("healthy-", offset), queues.BeforeCulprit.At(0, offset))
	}
	byHand("culprit", "parked by hand")
	listed := f.run("parked", "orders")
	f.want(f.runSuggested(listed, "once fixed"), cmdutil.ExitOK)
	f.wantDepth("orders", 1)
	after := f.run("parked", "orders")
	if strings.Count(listed.errOut+after.errOut, "holdfast replay") != 1 || !strings.Contains(after.errOut, "stuck-queue.md#on-kafka") {
		t.Errorf("%s\n%s", listed.errOut, after.errOut)
	}
}

func TestParked_prints_the_commands_for_a_long_retry(t *testing.T) {
	t.Parallel()
	const long, short = "holdfast.retry.3600000-keyed.orders", "holdfast.retry.10000.orders"
	f := newFake(t)
	for i, name := range []string{long, short} {
		f.DeclareQueue(name)
		f.waiting = append(f.waiting, queues.FailureQueue{Name: name, Role: queues.RoleRetry, Evidence: queues.EvidenceOurs, Sources: []string{"orders"}})
		f.park(name, fmt.Sprint("retry-", i), func(c *broker.Capture, _ *broker.Message) { c.Reason = "" })
	}
	listed := f.run("parked", "orders")
	f.want(listed, cmdutil.ExitOK, "orders: 0 failed, 2 retrying")
	if strings.Contains(listed.out+listed.errOut, short) {
		t.Errorf("it names a place that changes nothing: %+v", listed)
	}
	f.want(f.runSuggested(listed, "see why"), cmdutil.ExitOK, "1  bank down", "ago; retrying\n")
	f.want(f.runSuggested(listed, "skip the wait of 1h"), cmdutil.ExitOK)
	f.wantDepth("orders", 1)
}

func TestParked_uses_the_message_id_of_the_log_unless_another_message_may_have_it(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.parkMany(1)
	f.want(f.run("parked", "orders", "--messages"), cmdutil.ExitOK, "\nm-capture-01  parked ", "holdfast show orders m-capture-01\n")
	f.park("orders.parked", "capture-02", func(c *broker.Capture, m *broker.Message) {
		c.Error = "no stock"
		m.ID = "m-capture-01"
	})
	f.want(f.run("parked", "orders", "--messages"), cmdutil.ExitOK, "\ncapture-01  m-capture-01 ", "\ncapture-02  m-capture-01 ")
	f.want(f.runSuggested(f.run("parked", "orders", "--error", "stock"), "see one"), cmdutil.ExitOK, `{"id":"capture-02"}`)
}

func TestParked_drops_empty_columns(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.park("orders.parked", "capture-01", func(c *broker.Capture, _ *broker.Message) { c.Origin.Key = "" })
	f.want(f.run("parked", "orders", "--messages"), cmdutil.ExitOK, "\nID            STATE   ATTEMPT  AGE  ERROR\n")
}

func TestShow_starts_with_the_error_and_the_body_and_tells_each_fact_once(t *testing.T) {
	t.Parallel()
	const trace = "Traceback (most recent call last):\n  File \"tax.py\", line 17, in with_tax\nTaxError: no rate for order 7"
	f := newFake(t)
	f.park("orders.parked", "capture-01", func(c *broker.Capture, _ *broker.Message) {
		c.Error = trace
		c.Release = "2.3.0"
	})
	got := f.run("show", "orders", "m-capture-01")
	start := "TaxError: no rate for order 7\nparked 1h ago after 5 attempts; release 2.3.0 on web-1; group " + broker.Fingerprint(trace) +
		"\n\n  {\"id\":\"capture-01\"}\n\n  Traceback (most recent call last):\n"
	if !strings.HasPrefix(got.out, start) || !strings.HasSuffix(got.out, "  headers\n    tenant: acme\n") {
		t.Error(got.out)
	}
	for _, fact := range []string{"Traceback", "2.3.0", "web-1", "orders.created"} {
		if strings.Count(got.out, fact) != 1 {
			t.Errorf("%s is not there just once:\n%s", fact, got.out)
		}
	}
	f.want(f.run("show", "orders", "capture-01", "-o", "json"), cmdutil.ExitOK, broker.HeaderRelease)
}

// wantPlanOf does not wait for the messages, because the plan waits for news of its trial.
func (o *storeFixture) wantPlanOf(messages int) {
	o.t.Helper()
	items, err := o.store.Plans.Items(o.t.Context(), 1, false, failures.Paging{})
	if err != nil || len(items.Items) != messages {
		o.t.Errorf("the plan has %v (%v)", items.Items, err)
	}
}

// withReason fills in the one word that a person must replace.
func withReason(args []string) []string {
	args[slices.Index(args, "REASON")] = "fixed"
	return args
}

func TestParked_answers_as_briefly_from_a_console_without_a_broker(t *testing.T) {
	o := newConsoleFixture(t)
	o.storeFailures("bank 1 is down", "bank 2 is down")
	o.serve("orders.parked")
	o.vars["HOLDFAST_BROKER"] = ""
	listed := o.runLine("parked orders", cmdutil.ExitOK, "orders: 2 failed", "   2  bank # is down ")
	if lines := strings.Count(listed.out+listed.errOut, "\n"); lines > 10 {
		t.Errorf("%d lines for one error", lines)
	}
	o.want(o.runSuggested(listed, "see one"), cmdutil.ExitOK, " is down\nmessage ")
	o.want(o.run(withReason(o.suggested(listed, "once fixed"))...), cmdutil.ExitOK)
	o.wantPlanOf(2)
}

func TestParked_suggests_commands_that_work_on_stored_messages(t *testing.T) {
	o := newStoreFixture(t)
	o.storeFailures("bank 1 is down", "bank 2 is down")
	o.serve("orders.parked")
	listed := o.runLine("parked orders", cmdutil.ExitOK, "orders: 2 failed", "   2  bank # is down ")
	o.want(o.runSuggested(listed, "see one"), cmdutil.ExitOK, "bank 1 is down\nmessage 1, failed ")
	o.want(o.run(withReason(o.suggested(listed, "once fixed"))...), cmdutil.ExitOK)
	o.wantPlanOf(2)
}
