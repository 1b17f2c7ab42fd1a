package cli

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

func (f *fake) addDeadLetterQueue(q queues.FailureQueue) {
	f.DeclareQueue(q.Name)
	q.Role = queues.RoleDead
	q.Counted = true
	f.waiting = append(slices.DeleteFunc(f.waiting, func(known queues.FailureQueue) bool { return known.Name == q.Name }), q)
}

// addLetter is a service that publishes its own failures, in a format of its own.
func (f *fake) addLetter(queue, body string, headers map[string]any) {
	f.t.Helper()
	if err := f.Publish(f.t.Context(), broker.Target{Queue: queue}, &broker.Message{Body: []byte(body), Headers: headers}); err != nil {
		f.t.Fatal(err)
	}
}

func (f *fake) bodiesIn(queue string) (bodies []string) {
	for _, m := range f.Messages(queue) {
		bodies = append(bodies, string(m.Message.Body))
	}
	slices.Sort(bodies)
	return bodies
}

// failEverywhere leaves six failures of one bug in four places, and one message that its handler has postponed.
func (f *fake) failEverywhere() {
	f.addDeadLetterQueue(queues.FailureQueue{Name: "orders_error", Evidence: queues.EvidenceName, Conventional: true})
	f.parkMany(1)
	f.park("orders.dlq", "dead-1")
	f.park("orders.dlq", "dead-2")
	f.park("orders_error", "error-1")
	for _, id := range []string{"held-1", "held-2"} {
		f.hold(id, func(c *broker.Capture) { c.Error = "bank down" })
	}
	f.hold("postponed", func(c *broker.Capture) { c.Attempt = 1 })
}

func TestReplay_returns_every_place_after_one_question(t *testing.T) {
	t.Parallel()
	f := newFake(t).terminal()
	f.failEverywhere()
	f.want(f.run("replay", "orders", "--dry-run"), cmdutil.ExitOK, "   6  bank down", "would replay 6 of 7")
	f.want(f.runWith("n\n", "replay", "orders"), cmdutil.ExitIncomplete, "nothing was done")
	f.wantDepth("orders", 0)
	r := f.runWith("y\n", "replay", "orders")
	f.want(r, cmdutil.ExitOK, "   6  bank down", `first body: {"id":"capture-01"}`, "in orders.dlq, orders_error", "Replay 6 messages to orders? [y/N]")
	if strings.Count(r.errOut, "[y/N]") != 1 || strings.Count(r.out, "\n") != 1 || !strings.HasPrefix(r.out, "replayed 6, kept 1") {
		t.Errorf("want one question and one result:\n%s%s", r.errOut, r.out)
	}
	want := []string{`{"id":"capture-01"}`, `{"id":"dead-1"}`, `{"id":"dead-2"}`, `{"id":"error-1"}`, `{"id":"held-1"}`, `{"id":"held-2"}`}
	if got := f.bodiesIn("orders"); !slices.Equal(got, want) {
		t.Errorf("the queue has %v", got)
	}
}

func TestReplay_has_one_result_for_each_place_in_JSON(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.failEverywhere()
	moved := map[string]int{}
	for line := range strings.Lines(f.run("replay", "orders", "--limit", "5", "--output", "json").out) {
		var result struct {
			From  string
			Moved int
		}
		if err := json.Unmarshal([]byte(line), &result); err != nil {
			t.Fatal(err)
		}
		moved[result.From] += result.Moved
	}
	if got := fmt.Sprint(moved); got != "map[orders.dlq:2 orders.hold:1 orders.parked:1 orders_error:1]" {
		t.Error(got)
	}
	f.wantDepth("orders", 5)
}

func TestReplay_of_a_position_takes_one_message(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.failEverywhere()
	f.want(f.run("replay", "orders", "--id", "#1"), cmdutil.ExitOK, "replayed 1,")
	f.wantDepth("orders", 1)
}

func TestReplay_in_a_script_prints_no_body(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.parkMany(1)
	if r := f.run("replay", "orders"); !strings.Contains(r.errOut, "bank down") || strings.Contains(r.out+r.errOut, `"id"`) {
		t.Errorf("%+v", r)
	}
}

func TestReplay_masks_the_body_of_its_preview(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.hideCards()
	f.addLetter("orders.dlq", `{"error":"declined","original_message":{"card":"4111-secret","order":7}}`, nil)
	f.want(f.run("replay", "orders", "--dry-run"), cmdutil.ExitOK, `first body: {"card":"(hidden)","order":7}`)
}

func TestDiscard_takes_one_place_as_before(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.failEverywhere()
	f.want(f.run("discard", "orders", "--yes"), cmdutil.ExitOK, "   1  bank down", "discarded 1,", "leaves out 2 dead letters in orders.dlq")
	f.wantDepth("orders.dlq", 2)
	f.wantDepth("orders_error", 1)
	f.wantDepth("orders.hold", 3)
	f.DeleteQueue("orders.parked")
	f.waiting = slices.DeleteFunc(f.waiting, func(q queues.FailureQueue) bool { return q.Name == "orders.parked" })
	f.want(f.run("discard", "orders", "--yes"), cmdutil.ExitUsage, "several dead-letter queues")
	f.wantDepth("orders.dlq", 2)
}

func TestReplay_leaves_an_archive_also_the_second_time(t *testing.T) {
	t.Parallel()
	routed := queues.FailureQueue{Name: "orders.dlq", Evidence: queues.EvidenceRoute, Sources: []string{"orders"}}
	for name, archive := range map[string]queues.FailureQueue{
		"same_route": {Name: "graveyard", Evidence: queues.EvidenceRoute, Sources: []string{"orders"}},
		"name":       {Name: "orders.dlq.backup", Evidence: queues.EvidenceName},
		"consumed":   {Name: "orders.dlx", Evidence: queues.EvidenceName, InUse: "a service reads it"},
		"forwards":   {Name: "orders.dlx", Evidence: queues.EvidenceName, Forwards: true},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFake(t)
			f.addDeadLetterQueue(routed)
			f.addDeadLetterQueue(archive)
			f.park("orders.dlq", "one")
			f.park(archive.Name, "one")
			f.want(f.run("replay", "orders"), cmdutil.ExitOK, "replayed 1,", "--from "+archive.Name)
			f.want(f.run("replay", "orders"), cmdutil.ExitIncomplete, "replayed 0,", "--from "+archive.Name)
			f.wantDepth("orders", 1)
			f.want(f.run("replay", "orders", "--from", archive.Name), cmdutil.ExitOK, "replayed 1,")
		})
	}
}

func TestReplay_begins_with_no_archive_where_nothing_is_parked(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.DeleteQueue("orders.parked")
	f.waiting = slices.DeleteFunc(f.waiting, func(q queues.FailureQueue) bool { return q.Name == "orders.parked" })
	f.addDeadLetterQueue(queues.FailureQueue{Name: "orders.dlq.backup", Evidence: queues.EvidenceName})
	f.park("orders.dlq", "one")
	f.park("orders.dlq.backup", "one")
	f.want(f.run("replay", "orders"), cmdutil.ExitOK, "replayed 1,")
	f.want(f.run("replay", "orders"), cmdutil.ExitIncomplete, "replayed 0,", "may be an archive")
	f.wantDepth("orders", 1)
}

func TestReplay_counts_an_original_with_two_letters_once(t *testing.T) {
	t.Parallel()
	f := newFake(t).terminal()
	f.addDeadLetterQueue(queues.FailureQueue{Name: "orders_error", Evidence: queues.EvidenceName, Conventional: true})
	for _, queue := range []string{"orders.dlq", "orders_error"} {
		f.Bind("errors", "orders", queue)
	}
	if err := f.Publish(t.Context(), broker.Target{Exchange: "errors", Key: "orders"}, &broker.Message{ID: "one", Body: []byte("{}")}); err != nil {
		t.Fatal(err)
	}
	f.want(f.runWith("y\n", "replay", "orders"), cmdutil.ExitIncomplete, "Replay 1 message to orders?", "replayed 1,")
	f.wantDepth("orders", 1)
}

func TestReplay_sends_letters_without_an_origin_from_the_queues_own_dead_letter_queue(t *testing.T) {
	t.Parallel()
	const order = `{"order":1}`
	for _, letter := range []string{order, `{"error":"no customer","original_message":` + order + `}`} {
		for _, line := range []string{"replay orders", "replay orders --from orders.dlq"} {
			f := newFake(t)
			f.addLetter("orders.dlq", letter, nil)
			f.want(f.run(strings.Fields(line)...), cmdutil.ExitOK, "replayed 1,")
			if got := f.bodiesIn("orders"); !slices.Equal(got, []string{order}) {
				t.Errorf("%s of %s has sent %v", line, letter, got)
			}
		}
	}
}

func TestReplay_guesses_no_origin_in_a_shared_dead_letter_queue(t *testing.T) {
	t.Parallel()
	for name, share := range map[string]func(*fake){
		"route": func(f *fake) {
			f.addDeadLetterQueue(queues.FailureQueue{Name: "orders.dlq", Evidence: queues.EvidenceRoute, Sources: []string{"orders", "bills"}})
		},
		"letter": func(f *fake) {
			f.park("orders.dlq", "theirs", func(c *broker.Capture, _ *broker.Message) { c.Origin.Queue = "bills" })
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFake(t)
			f.addLetter("orders.dlq", `{"order":1}`, nil)
			share(f)
			f.want(f.run("replay", "orders", "--limit", "1"), cmdutil.ExitIncomplete, "nothing says where it came from", "--to-queue")
			f.wantDepth("orders", 0)
		})
	}
	f := newFake(t)
	f.DeclareQueue("bills")
	f.addLetter("orders.dlq", `{"order":1}`, nil)
	f.want(f.run("replay", "bills", "--from", "orders.dlq"), cmdutil.ExitIncomplete, "nothing says where it came from")
	f.wantDepth("bills", 0)
}

func TestReplay_sends_what_looks_like_a_wrapper_only_after_a_question(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		body    string
		headers map[string]any
	}{
		{body: `{"errors":["no customer"],"raw_value":{"order":1}}`},
		{body: `{"reason":"no customer","event":{"order":1}}`},
		{body: `{"lastError":"no customer","job":{"order":1}}`, headers: map[string]any{"x-original-queue": "orders"}},
	} {
		f := newFake(t)
		f.addLetter("orders.dlq", c.body, c.headers)
		f.want(f.run("replay", "orders"), cmdutil.ExitIncomplete, "wrapper", "--payload-field", "replayed 0,")
		f.terminal()
		f.want(f.run("replay", "orders", "--yes"), cmdutil.ExitIncomplete, "replayed 0,")
		f.wantDepth("orders", 0)
		r := f.runWith("y\n", "replay", "orders")
		f.want(r, cmdutil.ExitOK, "first body: "+c.body, "replayed 1,")
		if beforeQuestion, _, _ := strings.Cut(r.errOut, "[y/N]"); !strings.Contains(beforeQuestion, "looks like a wrapper") {
			t.Errorf("no warning before the question: %s", r.errOut)
		}
	}
}

func TestReplay_offers_its_option_for_malformed_messages(t *testing.T) {
	t.Parallel()
	f := newFake(t).terminal()
	f.parkMany(1)
	f.park("orders.parked", "broken", func(c *broker.Capture, _ *broker.Message) { c.Reason = broker.ReasonMalformed })
	f.park("orders.parked", "theirs", func(c *broker.Capture, _ *broker.Message) { c.Origin.Queue = "bills" })
	r := f.runWith("n\n", "replay", "orders")
	f.want(r, cmdutil.ExitIncomplete, "this leaves 1 malformed message", "--malformed", "this refuses 1 message", "Replay 1 message to orders?")
}

func TestReplay_sends_equal_letters_without_an_id_from_one_queue_only(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.addDeadLetterQueue(queues.FailureQueue{Name: "orders_error", Evidence: queues.EvidenceName, Conventional: true})
	for _, queue := range []string{"orders.dlq", "orders.dlq", "orders_error"} {
		f.addLetter(queue, `{"order":1}`, nil)
	}
	f.addLetter("orders_error", `{"order":2}`, nil)
	f.want(f.run("replay", "orders"), cmdutil.ExitIncomplete, "replayed 3,", "refused 1")
	if got := f.bodiesIn("orders_error"); !slices.Equal(got, []string{`{"order":1}`}) {
		t.Errorf("equal content proves no copy, so it must stay: %v", got)
	}
}

// Equal dead letters in one queue are separate messages, and each sent one accounts for only one of another queue.
func TestReplay_of_a_fanout_removes_no_more_equal_letters_than_it_sent(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.DeclareQueue("mail.dlq")
	f.waiting = append([]queues.FailureQueue{{Name: "mail.dlq", Role: queues.RoleDead}}, f.waiting...)
	for _, queue := range []string{"mail.dlq", "orders.dlq", "orders.dlq"} {
		f.park(queue, "payment", func(c *broker.Capture, _ *broker.Message) { c.Reason = "" })
	}
	f.run("replay", "--group", fingerprint.ID("bank down"), "--yes")
	if sent, left := len(f.Messages("orders")), len(f.Messages("mail.dlq"))+len(f.Messages("orders.dlq")); sent != 1 || left != 1 {
		t.Errorf("sent %d and left %d, want one of each", sent, left)
	}
}
