package brokertest

import (
	"context"
	"errors"
	"maps"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
)

// captureCases prove that a record counts when Holdfast wrote it, and that nobody
// else gains anything by writing one.
func captureCases() []testCase {
	cases := []testCase{
		{name: "one_that_holdfast_wrote_counts", run: captureCounts, needs: all(stamps)},
		{name: "more_attempts_than_the_policy_allows_park", run: tooManyAttempts, needs: all(stamps)},
		{name: "more_laps_than_the_policy_allows_park", run: tooManyLaps, needs: all(stamps)},
		{name: "more_crashes_than_the_policy_allows_park_unrun", run: tooManyCrashes, needs: all(stamps), hook: ownWay},
		{name: "an_id_of_digits_is_one", run: digitsAreAnID, needs: all(stamps)},
		{name: "counts_at_the_end_of_their_range_do_not_overflow", run: largestCounts, needs: all(stamps)},
		{name: "a_forged_one_does_not_lift_the_crash_bound", run: forgedKiller, lacks: all(uncounted)},
		{name: "a_copy_of_a_forged_one_is_believed_no_more", run: copiedForgery, hook: ownWay},
	}
	for _, f := range forgeries {
		cases = append(cases, testCase{name: f.name + "_is_ignored", run: f.ignored, hook: f.hook})
	}
	return cases
}

// forgery is one field of a record that a producer wrote.
type forgery struct {
	name   string
	change map[string]any
	valid  bool // nothing is wrong with the record but who wrote it
	hook   hook
}

var forgeries = []forgery{
	{name: "another_version", change: map[string]any{broker.HeaderVersion: int64(99)}},
	{name: "a_version_that_is_no_number", change: map[string]any{broker.HeaderVersion: "one"}},
	{name: "another_queue", change: map[string]any{broker.HeaderQueue: "somebody-elses"}},
	{name: "another_exchange", change: map[string]any{broker.HeaderExchange: "treasury"}, valid: true},
	{name: "another_key", change: map[string]any{broker.HeaderKey: "payouts.execute"}, valid: true},
	{name: "no_id", change: map[string]any{broker.HeaderID: ""}},
	{name: "an_id_of_5_KiB", change: map[string]any{broker.HeaderID: strings.Repeat("x", 5<<10)}},
	{name: "an_id_that_is_a_number", change: map[string]any{broker.HeaderID: int64(7)}, hook: typedHeaders},
	{name: "a_spent_budget", change: map[string]any{broker.HeaderAttempt: int64(1000)}, valid: true},
	{name: "a_negative_attempt", change: map[string]any{broker.HeaderAttempt: int64(-1)}},
	{name: "attempt_zero", change: map[string]any{broker.HeaderAttempt: int64(0)}},
	{name: "a_huge_attempt", change: map[string]any{broker.HeaderAttempt: int64(1) << 40}},
	{name: "an_attempt_that_is_no_number", change: map[string]any{broker.HeaderAttempt: "many"}},
	{name: "a_lap", change: map[string]any{broker.HeaderLap: int64(1000)}, valid: true},
	{name: "a_negative_lap", change: map[string]any{broker.HeaderLap: int64(-3)}},
	{name: "a_crash_loop", change: map[string]any{broker.HeaderCrashes: int64(1000)}, valid: true},
	{name: "negative_crashes", change: map[string]any{broker.HeaderCrashes: int64(-3)}},
	{name: "a_huge_crash_count", change: map[string]any{broker.HeaderCrashes: "99999999999999999999"}},
	{name: "a_reason", change: map[string]any{broker.HeaderReason: string(broker.ReasonOversize)}, valid: true},
	{name: "an_unknown_reason", change: map[string]any{broker.HeaderReason: "because"}},
	{name: "a_wait_of_a_day", change: map[string]any{broker.HeaderWait: (24 * time.Hour).Milliseconds()}, valid: true},
	{name: "a_wait_of_a_year", change: map[string]any{broker.HeaderWait: (365 * 24 * time.Hour).Milliseconds()}},
	{name: "a_time_that_is_none", change: map[string]any{broker.HeaderFirstFailedAt: "yesterday"}},
	{name: "a_failure_in_the_year_9999", change: map[string]any{
		broker.HeaderFirstFailedAt: "9999-01-01T00:00:00Z", broker.HeaderFailedAt: "9999-01-01T00:00:00Z",
	}, valid: true},
	{name: "the_largest_number_of_failures", change: map[string]any{broker.HeaderFailures: int64(1<<31 - 1)}, valid: true},
	// What people read is cut, and nothing is void for it.
	{name: "an_error_of_5_KiB", change: map[string]any{broker.HeaderError: strings.Repeat("x", 5<<10)}, valid: true},
	{name: "a_first_error_of_5_KiB", change: map[string]any{broker.HeaderFirstError: strings.Repeat("x", 5<<10)}, valid: true},
	{name: "a_cause_of_5_KiB", change: map[string]any{broker.HeaderCause: strings.Repeat("x", 5<<10)}, valid: true},
	{name: "a_hash_of_5_KiB", change: map[string]any{broker.HeaderErrorSHA256: strings.Repeat("x", 5<<10)}, valid: true},
	{name: "a_host_of_5_KiB", change: map[string]any{broker.HeaderHost: strings.Repeat("x", 5<<10)}, valid: true},
	{name: "a_type_of_5_KiB", change: map[string]any{broker.HeaderType: strings.Repeat("x", 5<<10)}, valid: true},
	{name: "a_release_of_5_KiB", change: map[string]any{broker.HeaderRelease: strings.Repeat("x", 5<<10)}, valid: true},
	{name: "a_token_of_5_KiB", change: map[string]any{broker.HeaderToken: strings.Repeat("x", 5<<10)}, valid: true},
	{name: "a_trace_of_5_KiB", change: map[string]any{broker.HeaderTrace: strings.Repeat("x", 5<<10)}, valid: true},
}

// captured is a message that a producer publishes with c in its headers.
func captured(c *broker.Capture, change map[string]any) *broker.Message {
	headers := map[string]any{"own": "kept"}
	c.Each(func(name string, value any) { headers[name] = value })
	maps.Copy(headers, change)
	return &broker.Message{Body: []byte("a"), ID: newID("a"), Headers: headers}
}

// ignored: the message behaves like one that nobody has seen before.
func (f forgery) ignored(s *scene) {
	forged := newCapture(s.queue, 1)
	origin := s.published(captured(forged, f.change))
	r := s.start(s.b, fail, budgeted)
	parked := s.one()
	s.wantSpent(r, parked)
	s.wantFrom(parked, origin)
	if !f.valid && parked.Capture.ID == forged.ID {
		s.Error("the id of an invalid record was kept")
	}
	if told := len(r.told(holdfast.EventBadCapture)); f.valid != (told == 0) {
		s.Errorf("%d events tell of it", told)
	}
	if parked.Message.Headers["own"] != "kept" {
		s.Error("a header of the message's own was lost")
	}
	r.stop()
	s.endsUnwaited(1)
}

// wantSpent checks that a message that always fails ran at once, and as often as
// the policy allows. Where its record may be believed, it ran no more often.
func (s *scene) wantSpent(r *running, parked *broker.Stored) {
	s.Helper()
	calls, allowed := r.seen(), 1
	if s.env.Capabilities.Delay {
		allowed = budget
	}
	if s.env.OpenWay {
		if len(calls) > allowed {
			s.Errorf("it ran %d times, with a budget of %d", len(calls), allowed)
		}
		return
	}
	s.wantReason(parked, broker.ReasonExhausted)
	if len(calls) != allowed {
		s.Fatalf("it ran %d times, with a budget of %d; parked with %+v", len(calls), allowed, *parked.Capture)
	}
	if m, c := calls[0].m, parked.Capture; m.Attempt != 1 || m.Lap != 0 || c.Lap != 0 || c.Crashes != 0 {
		s.Errorf("first attempt %d, lap %d; parked with %+v", m.Attempt, m.Lap, *c)
	}
	if waits := len(r.told(holdfast.EventDelayed)) + len(r.told(holdfast.EventHeld)); waits >= allowed {
		s.Errorf("it waited %d times for %d attempts", waits, allowed)
	}
	if len(r.told(holdfast.EventIsolated)) != 0 {
		s.Error("it held up others")
	}
}

// wantFrom checks where a parked message says that it comes from, and when it
// failed. Where the broker knows only queues, a key is its own affair.
func (s *scene) wantFrom(parked *broker.Stored, want broker.Origin) {
	s.Helper()
	c := parked.Capture
	got := c.Origin
	if s.env.PublishVia == nil {
		got.Exchange, got.Key = "", ""
	}
	if got != want {
		s.Errorf("parked from %+v, not from %+v", c.Origin, want)
	}
	if tomorrow := time.Now().Add(25 * time.Hour); c.FirstFailedAt.After(tomorrow) || c.FailedAt.After(tomorrow) {
		s.Errorf("it says that it failed at %v and %v", c.FirstFailedAt, c.FailedAt)
	}
}

// forgedKiller writes the broker's own counters too.
func forgedKiller(s *scene) {
	const crashes = 3
	m := captured(newCapture(s.queue, 1<<31-1), s.env.Counters) // an attempt that has no room to grow
	m.Body, m.ID = []byte("killer"), newID("killer")
	s.env.Publish(s.T, s.queue, m)
	r := s.start(s.b, s.killed("killer"), func(c *holdfast.ConsumerConfig) { c.Policy.Crashes = crashes })
	s.wantReason(s.one(), broker.ReasonCrashLoop)
	most := crashes
	if s.env.Capabilities.Attempts {
		most += len(ladder) // any of them may have been a retry
	}
	s.wantKills(r, "killer", most)
	r.stop()
	s.endsUnwaited(1)
}

// copiedForgery: an operator who moves a message does not vouch for its headers.
// Some brokers let nobody take a message out of a source by hand.
func copiedForgery(s *scene) {
	from := s.env.NewQueue(s.T)
	s.env.Publish(s.T, from, captured(newCapture(s.queue, 1000), nil))
	s.eventually("it is there", func() bool { return s.waiting(from) == 1 })
	_, err := s.sifter().Sift(s.ctx(), from, broker.SiftOptions{}, func(context.Context, *broker.Stored) (broker.Action, error) {
		return broker.Action{Verb: broker.VerbCopy, Target: broker.Target{Queue: s.queue}}, nil
	})
	if errors.Is(err, broker.ErrUnsupported) {
		return
	}
	s.must(err)
	d := s.receive(s.consume(s.b, 1))
	if d.Message().Attempt != 1 {
		s.Errorf("attempt %d", d.Message().Attempt)
	}
	s.mustSettle(d, done)
}

// givenBack publishes a message and settles its first delivery so, on a session
// that gets no second one.
func (s *scene) givenBack(set broker.Settlement) {
	s.Helper()
	session := s.consume(s.open(), 1)
	s.publish("a")
	d := s.receive(session)
	s.must(session.Pause(s.ctx()))
	s.mustSettle(d, set)
	s.must(session.Close(s.ctx()))
}

func (s *scene) stamped(c *broker.Capture) {
	s.Helper()
	s.givenBack(broker.Settlement{Fate: broker.FateRelease, Capture: c})
}

func captureCounts(s *scene) {
	c := newCapture(s.queue, 3)
	c.Lap = 2
	if !s.env.OpenWay {
		c.Origin.Exchange, c.Origin.Key = "somewhere", "first.key"
	}
	s.stamped(c)
	r := s.start(s.b, park)
	parked := s.one()
	m := r.seen()[0].m
	if m.Attempt != 3 || m.Lap != 2 || m.Origin != c.Origin && !s.env.OpenWay {
		s.Errorf("attempt %d, lap %d, origin %+v", m.Attempt, m.Lap, m.Origin)
	}
	s.wantReason(parked, broker.ReasonVerdict)
	if got := parked.Capture; got.ID != c.ID || !got.FirstFailedAt.Equal(c.FirstFailedAt) || got.Attempt != 3 || got.Lap != 2 {
		s.Errorf("parked with %+v after %+v", *got, *c)
	}
	r.stop()
	s.endsUnwaited(1)
}

// digitsAreAnID: an id is text also when it looks like a number, so that a
// driver must not make one of it.
func digitsAreAnID(s *scene) {
	c := newCapture(s.queue, 1)
	c.ID = "0007"
	if got := s.parksWith(c, holdfast.Park(errFail), broker.ReasonVerdict, 1); got.ID != c.ID {
		s.Errorf("the id %q became %q", c.ID, got.ID)
	}
}

// parksWith gives a message back with c and proves that it parks for the reason
// after calls of a handler that fails with err.
func (s *scene) parksWith(c *broker.Capture, err error, reason broker.Reason, calls int) *broker.Capture {
	s.Helper()
	s.stamped(c)
	r := s.start(s.b, func(context.Context, *holdfast.Message) error { return err })
	parked := s.one()
	s.wantReason(parked, reason)
	if n := len(r.seen()); n != calls {
		s.Errorf("the handler was called %d times, not %d", n, calls)
	}
	r.stop()
	s.endsUnwaited(1)
	return parked.Capture
}

func tooManyAttempts(s *scene) {
	s.parksWith(newCapture(s.queue, 1000), errFail, broker.ReasonExhausted, 1)
}

func tooManyLaps(s *scene) {
	c := newCapture(s.queue, 1)
	c.Lap = 1000
	s.parksWith(c, holdfast.Hold(errFail), broker.ReasonLapsExhausted, 1)
}

func tooManyCrashes(s *scene) {
	c := newCapture(s.queue, 1)
	c.Crashes = 1000
	s.parksWith(c, errFail, broker.ReasonCrashLoop, 0)
}

func largestCounts(s *scene) {
	const most = 1<<31 - 1
	c := newCapture(s.queue, most)
	c.Lap = most
	attempt := most
	if s.env.OpenWay {
		attempt = c.Spent(c.Origin).Attempt
	}
	if got := s.parksWith(c, errFail, broker.ReasonExhausted, 1); got.Attempt != attempt || got.Lap != most {
		s.Errorf("parked at attempt %d, lap %d", got.Attempt, got.Lap)
	}
}
