package triage_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/triage"
)

func glob(t *testing.T, s string) triage.Glob {
	t.Helper()
	g, err := triage.ParseGlob(s)
	if err != nil {
		t.Fatal(err)
	}
	return g
}

func TestReplay_moves_everything_in_order(t *testing.T) {
	d := newFixture(t)
	d.fill(3)
	id, o, err := triage.Replay(t.Context(), d, place, triage.ReplayOptions{Queue: source})
	if err != nil || o.Moved != 3 || o.Total != 3 || o.Kept() != 0 {
		t.Fatalf("outcome %+v, %v", o, err)
	}
	d.want(parked)
	d.want(source, "p1", "p2", "p3")
	m := d.Messages(source)[0].Message
	if m.Headers[broker.HeaderReplayID] != id || m.Headers[broker.HeaderReplays] != int64(1) {
		t.Errorf("stamps %v", m.Headers)
	}
	if m.Headers["tenant"] != "acme" || m.Headers[broker.HeaderID] != "p1" || m.Headers[broker.HeaderReason] != nil {
		t.Errorf("headers %v: the producer's stay, and of the capture its history", m.Headers)
	}
	if m.Origin.Key != "orders.created" {
		t.Errorf("key %q is not the original one", m.Origin.Key)
	}
}

func TestReplay_counts_replays(t *testing.T) {
	d := newFixture(t)
	d.put(parked, newCapture("p1"), func(m *broker.Message) { m.Headers[broker.HeaderReplays] = int32(4) })
	if _, _, err := triage.Replay(t.Context(), d, place, triage.ReplayOptions{Queue: source}); err != nil {
		t.Fatal(err)
	}
	d.want(source, "p1")
	if n := d.Messages(source)[0].Message.Headers[broker.HeaderReplays]; n != int64(5) {
		t.Errorf("replays %v, want 5", n)
	}
}

func TestReplays_are_counted_where_headers_are_text(t *testing.T) {
	for text, want := range map[string]int64{"4": 4, "-1": 0, "many": 0, "99999999999999999999": 0} {
		m := &broker.Stored{Message: &broker.Message{Headers: map[string]any{broker.HeaderReplays: text}}}
		if n := triage.Replays(m); n != want {
			t.Errorf("%q is %d replays, want %d", text, n, want)
		}
	}
}

func TestReplay_to_origin_reaches_every_subscriber(t *testing.T) {
	d := newFixture(t)
	d.DeclareQueue("mail")
	d.Bind("shop", "orders.created", source)
	d.Bind("shop", "orders.created", "mail")
	d.fill(1)
	if _, _, err := triage.Replay(t.Context(), d, place, triage.ReplayOptions{Route: triage.RouteOrigin}); err != nil {
		t.Fatal(err)
	}
	d.want(source, "p1")
	d.want("mail", "p1")
}

func TestReplay_refuses(t *testing.T) {
	token := func(c *broker.Capture) { c.Origin.Key = "invite.created" }
	direct := func(c *broker.Capture) { c.Origin.Exchange, c.Origin.Key = "", source }
	for name, tc := range map[string]struct {
		capture *broker.Capture
		message func(*broker.Message)
		options triage.ReplayOptions
		why     string
	}{
		"malformed":        {capture: newCapture("x", func(c *broker.Capture) { c.Reason = broker.ReasonMalformed }), why: "malformed"},
		"a_broken_capture": {capture: newCapture("x"), message: func(m *broker.Message) { m.Headers[broker.HeaderAttempt] = "many" }, why: "headers are invalid"},
		"a_broken_capture_even_when_malformed_is_allowed": {
			capture: newCapture("x"), message: func(m *broker.Message) { m.Headers[broker.HeaderAttempt] = "many" },
			options: triage.ReplayOptions{Malformed: true, Force: true}, why: "headers are invalid",
		},
		"a_part_of_a_large_message": {
			capture: newCapture("x"), message: func(m *broker.Message) { m.Headers[broker.HeaderPart] = "1 of 2 x" },
			options: triage.ReplayOptions{Malformed: true, Force: true}, why: "only a part",
		},
		"an_unknown_origin": {why: "nothing says where it came from"},
		"another_queue's":   {capture: newCapture("x", func(c *broker.Capture) { c.Origin.Queue = "bills" }), why: `belongs to queue "bills"`},
		"a_refused_key":     {capture: newCapture("x", token), options: triage.ReplayOptions{RefuseKeys: []triage.Glob{glob(t, "invite.*")}}, why: "refused"},
		"a_refused_key_that_rascal_recorded": {
			capture: newCapture("x", direct), options: triage.ReplayOptions{RefuseKeys: []triage.Glob{glob(t, "invite.*")}, AcceptOrigin: true},
			message: func(m *broker.Message) { m.Headers["rascal"] = map[string]any{"originalRoutingKey": "invite.de"} }, why: "refused",
		},
		"what_came_to_its_queue_directly_where_keys_are_refused": {
			capture: newCapture("x", direct), options: triage.ReplayOptions{RefuseKeys: []triage.Glob{glob(t, "invite.*")}}, why: "first key is not known",
		},
		"an_unknown_key_where_keys_are_refused": {
			options: triage.ReplayOptions{Force: true, RefuseKeys: []triage.Glob{glob(t, "invite.*")}}, why: "original key is not known",
		},
	} {
		t.Run(name, func(t *testing.T) {
			d := newFixture(t)
			d.put(parked, tc.capture, tc.message)
			d.put(parked, newCapture("good"))
			o := tc.options
			o.Queue = source
			var why []string
			o.Refused = func(r triage.Refusal) { why = append(why, r.Why) }
			_, outcome, err := triage.Replay(t.Context(), d, place, o)
			if err != nil || outcome.Refused != 1 || outcome.Moved != 1 {
				t.Fatalf("outcome %+v, %v", outcome, err)
			}
			if len(why) != 1 || !strings.Contains(why[0], tc.why) {
				t.Errorf("refused because of %q, want %q", why, tc.why)
			}
			d.want(source, "good")
			if n := len(d.Messages(parked)); n != 1 {
				t.Errorf("%d parked, want the refused one", n)
			}
		})
	}
}

// untrustedOriginBroker is a broker that cannot vouch for the origin of any message.
type untrustedOriginBroker struct{ *fixture }

func (h untrustedOriginBroker) Sift(
	ctx context.Context, queue string, o broker.SiftOptions, pick func(context.Context, *broker.Stored) (broker.Action, error),
) (broker.Sifted, error) {
	return h.fixture.Sift(ctx, queue, o, func(ctx context.Context, m *broker.Stored) (broker.Action, error) {
		m.Hearsay = true
		return pick(ctx, m)
	})
}

func TestReplay_of_an_untrusted_origin(t *testing.T) {
	keys := []triage.Glob{glob(t, "invite.*")}
	for name, tc := range map[string]struct {
		options triage.ReplayOptions
		why     string // empty when it goes
	}{
		"to_its_queue":                       {options: triage.ReplayOptions{}},
		"to_its_origin":                      {options: triage.ReplayOptions{Route: triage.RouteOrigin}, why: "may have chosen the origin"},
		"past_refused_keys":                  {options: triage.ReplayOptions{RefuseKeys: keys}, why: "may have chosen the original key"},
		"past_refused_keys_by_force":         {options: triage.ReplayOptions{RefuseKeys: keys, Force: true}, why: "may have chosen the original key"},
		"to_its_origin_when_accepted":        {options: triage.ReplayOptions{Route: triage.RouteOrigin, AcceptOrigin: true}},
		"past_refused_keys_when_accepted":    {options: triage.ReplayOptions{RefuseKeys: keys, AcceptOrigin: true}},
		"with_a_refused_key_though_accepted": {options: triage.ReplayOptions{RefuseKeys: []triage.Glob{glob(t, "orders.*")}, AcceptOrigin: true}, why: "refused"},
	} {
		t.Run(name, func(t *testing.T) {
			d := newFixture(t)
			d.Bind("shop", "orders.created", source)
			d.fill(1)
			o, why := tc.options, ""
			o.Queue, o.Refused = source, func(r triage.Refusal) { why = r.Why }
			_, outcome, err := triage.Replay(t.Context(), untrustedOriginBroker{d}, place, o)
			if err != nil || outcome.Moved+outcome.Refused != 1 || (outcome.Refused == 1) != (tc.why != "") || !strings.Contains(why, tc.why) {
				t.Errorf("outcome %+v, refused because of %q, %v", outcome, why, err)
			}
		})
	}
}

func TestReplay_decides_on_the_key_and_not_on_the_body(t *testing.T) {
	d := newFixture(t)
	d.put(parked, newCapture("a", func(c *broker.Capture) { c.Origin.Key = "invite.created" }),
		func(m *broker.Message) { m.Body = []byte("\x00 not even JSON") })
	d.put(parked, newCapture("b"), func(m *broker.Message) { m.Body = []byte(`{"key":"invite.created"}`) })
	_, o, err := triage.Replay(t.Context(), d, place,
		triage.ReplayOptions{Queue: source, RefuseKeys: []triage.Glob{glob(t, "invite.*")}})
	if err != nil || o.Moved != 1 || o.Refused != 1 {
		t.Fatalf("outcome %+v, %v", o, err)
	}
}

func TestReplay_allows_malformed_when_told(t *testing.T) {
	d := newFixture(t)
	d.put(parked, newCapture("a", func(c *broker.Capture) { c.Reason = broker.ReasonMalformed }))
	_, o, err := triage.Replay(t.Context(), d, place, triage.ReplayOptions{Queue: source, Malformed: true})
	if err != nil || o.Moved != 1 {
		t.Fatalf("outcome %+v, %v", o, err)
	}
}

func TestReplay_forces_a_foreign_message_to_a_queue(t *testing.T) {
	d := newFixture(t)
	d.put(parked, noCapture)
	_, o, err := triage.Replay(t.Context(), d, place, triage.ReplayOptions{Queue: source, Force: true})
	if err != nil || o.Moved != 1 {
		t.Fatalf("outcome %+v, %v", o, err)
	}
}

func TestReplay_stops_at_its_limit(t *testing.T) {
	d := newFixture(t)
	d.fill(5)
	_, o, err := triage.Replay(t.Context(), d, place, triage.ReplayOptions{Queue: source, Bounds: triage.Bounds{Limit: 2}})
	if err != nil || o.Moved != 2 || o.Left() != 3 {
		t.Fatalf("outcome %+v, %v", o, err)
	}
	d.want(source, "p1", "p2")
	d.want(parked, "p3", "p4", "p5")
}

func TestReplay_leaves_later_arrivals(t *testing.T) {
	d := newFixture(t)
	d.fill(2)
	late := newCapture("late")
	first := true
	_, o, err := triage.Replay(t.Context(), d, place, triage.ReplayOptions{Queue: source, Bounds: triage.Bounds{
		Moved: func(triage.Outcome) {
			if first {
				first = false
				d.put(parked, late)
			}
		},
	}})
	if err != nil || o.Moved != 2 {
		t.Fatalf("outcome %+v, %v", o, err)
	}
	d.want(parked, "late")
}

func TestReplay_tells_when_messages_are_gone(t *testing.T) {
	d := newFixture(t)
	d.fill(2)
	_, o, err := triage.Replay(t.Context(), d, place, triage.ReplayOptions{Queue: source, Bounds: triage.Bounds{Window: 5}})
	if err != nil || o.Moved != 2 || o.Gone != 3 || o.Kept() != 0 || o.Left() != 0 {
		t.Fatalf("outcome %+v, %v", o, err)
	}
}

func TestReplay_goes_on_after_a_copy_that_fails(t *testing.T) {
	d := newFixture(t)
	d.fill(4)
	d.RefuseCopies(2)
	var failed []string
	_, o, err := triage.Replay(t.Context(), d, place, triage.ReplayOptions{Queue: source, Bounds: triage.Bounds{
		Failed: func(m *broker.Stored, err error) {
			if !errors.Is(err, broker.ErrRefused) {
				t.Errorf("%s: %v", m.Capture.ID, err)
			}
			failed = append(failed, m.Capture.ID)
		},
	}})
	if err != nil || o.Moved != 2 || o.Failed != 2 || o.Kept() != 2 || o.Left() != 0 || fmt.Sprint(failed) != "[p1 p2]" {
		t.Fatalf("outcome %+v, failed %v, %v", o, failed, err)
	}
	d.want(parked, "p1", "p2")
	d.want(source, "p3", "p4")
}

func TestReplay_into_a_missing_queue_moves_nothing(t *testing.T) {
	d := newFixture(t)
	d.fill(2)
	_, o, err := triage.Replay(t.Context(), d, place, triage.ReplayOptions{Queue: "gone", Force: true})
	if err != nil || o.Moved != 0 || o.Failed != 2 {
		t.Fatalf("outcome %+v, %v", o, err)
	}
	d.want(parked, "p1", "p2")
}

// TestReplay_to_origin_matches_its_dry_run: a dry run that promises what the replay
// then cannot do is worse than none.
func TestReplay_to_origin_matches_its_dry_run(t *testing.T) {
	from := func(exchange, key string) func(*broker.Capture) {
		return func(c *broker.Capture) { c.Origin.Exchange, c.Origin.Key = exchange, key }
	}
	d := newFixture(t)
	d.Bind("shop", "orders.created", source)
	d.Bind("secret", "orders.created", source)
	d.Forbid("secret", true)
	d.put(parked, newCapture("gone", from("old-shop", "orders.created")))
	d.put(parked, newCapture("forbidden", from("secret", "orders.created")))
	d.put(parked, newCapture("no-queue", from("", "deleted")))
	d.put(parked, newCapture("straight", from("", source)))
	d.put(parked, newCapture("good"))
	var why []string
	o := triage.ReplayOptions{Route: triage.RouteOrigin, Bounds: triage.Bounds{Refused: func(r triage.Refusal) { why = append(why, r.Message.Capture.ID) }}}
	would, err := triage.Rehearse(t.Context(), d, place, o, nil)
	if err != nil || would.Moved != 2 || would.Refused != 3 || fmt.Sprint(why) != "[gone forbidden no-queue]" {
		t.Fatalf("rehearsed %+v, refused %v, %v", would, why, err)
	}
	_, did, err := triage.Replay(t.Context(), d, place, o)
	if err != nil || did != would {
		t.Errorf("did %+v, after %+v, %v", did, would, err)
	}
	d.want(source, "straight", "good")
}

func TestReplay_reports_progress_when_cancelled(t *testing.T) {
	d := newFixture(t)
	d.fill(5)
	ctx, cancel := context.WithCancel(t.Context())
	_, o, err := triage.Replay(ctx, d, place, triage.ReplayOptions{Queue: source, Bounds: triage.Bounds{
		Moved: func(now triage.Outcome) {
			if now.Moved == 3 {
				cancel()
			}
		},
	}})
	if !errors.Is(err, context.Canceled) || o.Moved != 3 || o.Left() != 2 {
		t.Fatalf("outcome %+v, %v", o, err)
	}
	_, o, err = triage.Replay(t.Context(), d, place, triage.ReplayOptions{Queue: source})
	if err != nil || o.Moved != 2 {
		t.Fatalf("run again: %+v, %v", o, err)
	}
	d.want(source, "p1", "p2", "p3", "p4", "p5")
}

func TestReplay_keeps_its_rate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newFixture(t)
		d.fill(11)
		began := time.Now()
		_, o, err := triage.Replay(t.Context(), d, place, triage.ReplayOptions{Queue: source, Bounds: triage.Bounds{Rate: 10}})
		if took := time.Since(began); err != nil || o.Moved != 11 || took != time.Second {
			t.Errorf("%d moved in %v, %v; want 11 in 1s", o.Moved, took, err)
		}
	})
}

func TestReplay_of_a_shared_queue_leaves_others_alone(t *testing.T) {
	d := newFixture(t)
	d.put("holdfast.parked", newCapture("mine"))
	d.put("holdfast.parked", newCapture("theirs", func(c *broker.Capture) { c.Origin.Queue = "bills" }))
	d.put("holdfast.parked", noCapture, func(m *broker.Message) { m.Body = []byte(`{"id":"whose"}`) })
	shared := triage.Place{Queue: "holdfast.parked", Of: source, Strict: true}
	_, o, err := triage.Replay(t.Context(), d, shared, triage.ReplayOptions{Queue: source})
	if err != nil || o.Moved != 1 || o.Elsewhere != 1 || o.Unknown != 1 || o.Refused != 0 {
		t.Fatalf("outcome %+v, %v", o, err)
	}
	d.want(source, "mine")
	d.want("holdfast.parked", "theirs", "whose")
}

func TestRehearse_changes_nothing(t *testing.T) {
	d := newFixture(t)
	d.fill(3)
	d.put(parked, newCapture("m", func(c *broker.Capture) { c.Reason = broker.ReasonMalformed }))
	var would []string
	o, err := triage.Rehearse(t.Context(), d, place, triage.ReplayOptions{Queue: source, Bounds: triage.Bounds{Limit: 2}},
		func(m *broker.Stored) { would = append(would, m.Capture.ID) })
	if err != nil || o.Moved != 2 || fmt.Sprint(would) != "[p1 p2]" {
		t.Fatalf("outcome %+v, %v, would %v", o, err, would)
	}
	o, err = triage.Rehearse(t.Context(), d, place, triage.ReplayOptions{Queue: source}, nil)
	if err != nil || o.Moved != 3 || o.Refused != 1 {
		t.Fatalf("outcome %+v, %v", o, err)
	}
	d.want(parked, "p1", "p2", "p3", "m")
	d.want(source)
}

func TestReplay_checks_its_options(t *testing.T) {
	d := newFixture(t)
	for name, o := range map[string]triage.ReplayOptions{
		"no_queue":      {},
		"a_wrong_route": {Route: "home", Queue: source},
		"a_wrong_reason": {Queue: source, Bounds: triage.Bounds{
			Select: triage.Selection{Reasons: []broker.Reason{"bored"}},
		}},
	} {
		t.Run(name, func(t *testing.T) {
			if _, _, err := triage.Replay(t.Context(), d, place, o); err == nil {
				t.Error("no error")
			}
		})
	}
}

// TestReplay_leaves_its_own_failures: a message that has failed again lies behind those that still wait.
func TestReplay_leaves_its_own_failures(t *testing.T) {
	d := newFixture(t)
	d.fill(1)
	d.put(parked, newCapture("again"), func(m *broker.Message) { m.Headers[broker.HeaderReplayID] = "r1" })
	if _, done, err := triage.Replay(t.Context(), d, place, triage.ReplayOptions{Queue: source, ID: "r1"}); err != nil || done.Moved != 1 {
		t.Errorf("%+v, %v", done, err)
	}
	d.want(parked, "again")
}
