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

// A copy of a failed message carries failure headers, called its capture or record. They have the counts of its
// attempts, laps and crashes, which decide when it is parked: set aside for a person. Any producer can write such
// headers. With Env.OpenWay, a driver cannot tell them from Holdfast's own, and so believes neither their origin nor
// their crashes. Forged attempts and laps only get a message parked sooner.
//
// Cases that need "stamps" get genuine failure headers by having the driver give a message back with them.
// hasPrivateReturnRoute is the opposite of Env.OpenWay. An "uncounted" queue shows no crashes at all.
// captureAtAttempt makes valid failure headers, and the handlers fail and park return a plain error and holdfast.Park.

// captureCases prove that failure headers count when Holdfast wrote them, and that forging them gains
// nothing.
func captureCases() []testCase {
	cases := []testCase{
		{name: "one_that_holdfast_wrote_counts", run: captureCounts, needs: all(stamps)},
		{name: "more_attempts_than_the_policy_allows_park", run: tooManyAttempts, needs: all(stamps)},
		{name: "more_laps_than_the_policy_allows_park", run: tooManyLaps, needs: all(stamps)},
		{name: "more_crashes_than_the_policy_allows_park_unrun", run: tooManyCrashes, needs: all(stamps), requires: hasPrivateReturnRoute},
		{name: "an_id_of_digits_is_one", run: digitsAreAnID, needs: all(stamps)},
		{name: "counts_at_the_end_of_their_range_do_not_overflow", run: largestCounts, needs: all(stamps)},
		{name: "a_forged_one_does_not_lift_the_crash_bound", run: forgedCrashCount, lacks: all(uncounted)},
		{name: "a_copy_of_a_forged_one_is_believed_no_more", run: copiedForgery, requires: hasPrivateReturnRoute},
	}
	for _, f := range forgeries {
		cases = append(cases, testCase{name: f.name + "_is_ignored", run: f.ignored, requires: f.requires})
	}
	return cases
}

// forgery describes failure headers that a producer has written.
type forgery struct {
	name     string
	change   map[string]any // replaces some headers of a valid set
	valid    bool           // the result is well-formed, so that nothing is wrong with it but who wrote it
	requires requirement
}

// A valid record has Holdfast's current version, the consumer's own queue, an id of 1 to 64 letters, digits and dashes,
// a known reason or none, and a wait of at most a day. Its counts fit an int32, and begin at 1 for the attempt and at 0
// otherwise.
var forgeries = []forgery{
	{name: "another_version", change: map[string]any{broker.HeaderVersion: int64(99)}},
	{name: "a_version_that_is_no_number", change: map[string]any{broker.HeaderVersion: "one"}},
	{name: "another_queue", change: map[string]any{broker.HeaderQueue: "somebody-elses"}},
	{name: "another_exchange", change: map[string]any{broker.HeaderExchange: "treasury"}, valid: true},
	{name: "another_key", change: map[string]any{broker.HeaderKey: "payouts.execute"}, valid: true},
	{name: "no_id", change: map[string]any{broker.HeaderID: ""}},
	{name: "an_id_of_5_KiB", change: map[string]any{broker.HeaderID: strings.Repeat("x", 5<<10)}},
	{name: "an_id_that_is_a_number", change: map[string]any{broker.HeaderID: int64(7)}, requires: typedHeaders},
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
	// Descriptive fields are truncated, and never invalidate the record.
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

// withFailureHeaders returns a producer's message with c in its headers, and with change applied to them.
func withFailureHeaders(c *broker.Capture, change map[string]any) *broker.Message {
	headers := map[string]any{"own": "kept"} // the producer's own header, which must outlive the forged ones
	c.Each(func(name string, value any) { headers[name] = value })
	maps.Copy(headers, change)
	return &broker.Message{Body: []byte("a"), ID: newID("a"), Headers: headers}
}

// ignored checks that a message with the forgery is treated like a new one. An invalid record must be reported by
// EventBadCapture, and must not pass on its id. A valid one must not be reported.
func (f forgery) ignored(s *fixture) {
	forged := captureAtAttempt(s.queue, 1)
	origin := s.publishWithOrigin(withFailureHeaders(forged, f.change))
	consumer := s.startConsumer(s.client, fail, withBudget) // a policy that allows budget attempts
	parked := s.awaitOneParked()
	s.wantExhausted(consumer, parked)
	s.wantParkedOrigin(parked, origin)
	if !f.valid && parked.Capture.ID == forged.ID {
		s.Error("the id of an invalid record was kept")
	}
	reported := len(consumer.eventsOf(holdfast.EventBadCapture))
	seenAsValid := reported == 0
	if seenAsValid != f.valid {
		s.Errorf("%d events tell of it", reported)
	}
	if parked.Message.Headers["own"] != "kept" {
		s.Error("a header of the message's own was lost")
	}
	consumer.stop()
	s.wantDepthsWithParked(1)
}

// wantExhausted checks that forged counts have changed nothing for a message that always fails: it ran without waiting
// first, and exactly as often as the policy allows. With Env.OpenWay, it only checks that the message ran no more
// often.
func (s *fixture) wantExhausted(consumer *testConsumer, parked *broker.Stored) {
	s.Helper()
	calls := consumer.handlerCalls()
	allowed := 1 // a driver that cannot delay has no retries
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
	m, c := calls[0].message, parked.Capture
	startedAsNew := m.Attempt == 1 && m.Lap == 0
	if !startedAsNew || c.Lap != 0 || c.Crashes != 0 {
		s.Errorf("first attempt %d, lap %d; parked with %+v", m.Attempt, m.Lap, *c)
	}
	// There is a wait between two attempts, and none before the first.
	if waits := len(consumer.eventsOf(holdfast.EventDelayed)) + len(consumer.eventsOf(holdfast.EventHeld)); waits >= allowed {
		s.Errorf("it waited %d times for %d attempts", waits, allowed)
	}
	// A consumer that believed a forged crash count would suspect the message, and stop all others to run it alone.
	if len(consumer.eventsOf(holdfast.EventIsolated)) != 0 {
		s.Error("it held up others")
	}
}

// wantParkedOrigin checks that a parked message's capture has the true origin, whatever was forged. If the broker knows
// only queues, the exchange and the key are up to the driver. It also checks the times of failure: Holdfast believes a
// time up to a day ahead, and this allows an hour more.
func (s *fixture) wantParkedOrigin(parked *broker.Stored, want broker.Origin) {
	s.Helper()
	c := parked.Capture
	got := c.Origin
	if s.env.PublishVia == nil {
		got.Exchange = ""
		got.Key = ""
	}
	if got != want {
		s.Errorf("parked from %+v, not from %+v", c.Origin, want)
	}
	if tomorrow := time.Now().Add(25 * time.Hour); c.FirstFailedAt.After(tomorrow) || c.FailedAt.After(tomorrow) {
		s.Errorf("it says that it failed at %v and %v", c.FirstFailedAt, c.FailedAt)
	}
}

// forgedCrashCount checks that a message that crashes its consumer is still parked, although its producer has forged
// both the failure headers and the broker's own counters.
func forgedCrashCount(s *fixture) {
	const crashes = 3
	// Attempts stop growing at this value. If it were believed, a driver that counts each delivery as an attempt would
	// never see a crash.
	m := withFailureHeaders(captureAtAttempt(s.queue, 1<<31-1), s.env.Counters)
	m.Body = []byte("killer")
	m.ID = newID("killer")
	s.env.Publish(s.T, s.queue, m)
	consumer := s.startConsumer(s.client, s.crashOn("killer"), func(c *holdfast.ConsumerConfig) { c.Policy.Crashes = crashes })
	s.wantReason(s.awaitOneParked(), broker.ReasonCrashLoop)
	maxRuns := crashes
	if s.env.Capabilities.Attempts {
		// The broker's delivery count is the attempt, so the crashes use up the policy's retries first.
		maxRuns += len(backoffSchedule)
	}
	s.wantCrashes(consumer, "killer", maxRuns)
	consumer.stop()
	s.wantDepthsWithParked(1)
}

// copiedForgery checks that forged headers are still ignored after an operator has moved their message from another
// source queue, although Holdfast itself then publishes the copy. The move is a scan (Sift) that copies. If the driver
// does not support it, there is nothing to check.
func copiedForgery(s *fixture) {
	from := s.env.NewQueue(s.T)
	s.env.Publish(s.T, from, withFailureHeaders(captureAtAttempt(s.queue, 1000), nil))
	s.eventually("it is there", func() bool { return s.depth(from) == 1 })
	_, err := s.sifter().Sift(s.ctx(), from, broker.SiftOptions{}, func(context.Context, *broker.Stored) (broker.Action, error) {
		return broker.Action{Verb: broker.VerbCopy, Target: broker.Target{Queue: s.queue}}, nil
	})
	if errors.Is(err, broker.ErrUnsupported) {
		return
	}
	s.must(err)
	d := s.receive(s.consumeWithPrefetch(s.client, 1))
	if d.Message().Attempt != 1 {
		s.Errorf("attempt %d", d.Message().Attempt)
	}
	s.mustSettle(d, doneSettlement)
}

// settleFirstDelivery publishes a message and settles it with set, on a session that gets no second
// delivery.
func (s *fixture) settleFirstDelivery(set broker.Settlement) {
	s.Helper()
	session := s.consumeWithPrefetch(s.openClient(), 1)
	s.publish("a")
	d := s.receive(session)
	s.must(session.Pause(s.ctx())) // or a released message would come straight back to this session
	s.mustSettle(d, set)
	s.must(session.Close(s.ctx()))
}

// releaseWithCapture leaves one message in the source that has c as genuine failure headers.
func (s *fixture) releaseWithCapture(c *broker.Capture) {
	s.Helper()
	s.settleFirstDelivery(broker.Settlement{Fate: broker.FateRelease, Capture: c})
}

// captureCounts checks that the counts, origin and id of genuine failure headers reach the handler and the parked copy.
func captureCounts(s *fixture) {
	c := captureAtAttempt(s.queue, 3)
	c.Lap = 2
	if !s.env.OpenWay { // with OpenWay, the origin in the headers is not believed
		c.Origin.Exchange = "somewhere"
		c.Origin.Key = "first.key"
	}
	s.releaseWithCapture(c)
	consumer := s.startConsumer(s.client, park)
	parked := s.awaitOneParked()
	m := consumer.handlerCalls()[0].message
	originLost := m.Origin != c.Origin && !s.env.OpenWay
	if m.Attempt != 3 || m.Lap != 2 || originLost {
		s.Errorf("attempt %d, lap %d, origin %+v", m.Attempt, m.Lap, m.Origin)
	}
	s.wantReason(parked, broker.ReasonVerdict)
	got := parked.Capture
	sameFailure := got.ID == c.ID && got.FirstFailedAt.Equal(c.FirstFailedAt)
	if !sameFailure || got.Attempt != 3 || got.Lap != 2 {
		s.Errorf("parked with %+v after %+v", *got, *c)
	}
	consumer.stop()
	s.wantDepthsWithParked(1)
}

// digitsAreAnID checks that a driver keeps an id as text, also if it looks like a number.
func digitsAreAnID(s *fixture) {
	c := captureAtAttempt(s.queue, 1)
	c.ID = "0007"
	if got := s.parksWith(c, holdfast.Park(errFail), broker.ReasonVerdict, runsOnce); got.ID != c.ID {
		s.Errorf("the id %q became %q", c.ID, got.ID)
	}
}

// These name the number of calls that parksWith expects.
const (
	neverRuns = 0
	runsOnce  = 1
)

// parksWith gives a message the failure headers c, and consumes it with a handler that returns err. It checks the
// number of calls and the reason for parking, and returns the parked capture.
func (s *fixture) parksWith(c *broker.Capture, err error, reason broker.Reason, calls int) *broker.Capture {
	s.Helper()
	s.releaseWithCapture(c)
	consumer := s.startConsumer(s.client, func(context.Context, *holdfast.Message) error { return err })
	parked := s.awaitOneParked()
	s.wantReason(parked, reason)
	if n := len(consumer.handlerCalls()); n != calls {
		s.Errorf("the handler was called %d times, not %d", n, calls)
	}
	consumer.stop()
	s.wantDepthsWithParked(1)
	return parked.Capture
}

// tooManyAttempts checks that a message beyond the policy's attempts runs once more, and is then parked. The limit
// applies only after a failure.
func tooManyAttempts(s *fixture) {
	s.parksWith(captureAtAttempt(s.queue, 1000), errFail, broker.ReasonExhausted, runsOnce)
}

// tooManyLaps checks that a message beyond the policy's laps is parked instead of being held again.
func tooManyLaps(s *fixture) {
	c := captureAtAttempt(s.queue, 1)
	c.Lap = 1000
	s.parksWith(c, holdfast.Hold(errFail), broker.ReasonLapsExhausted, runsOnce)
}

// tooManyCrashes checks that a message beyond the policy's crashes is parked without running.
func tooManyCrashes(s *fixture) {
	c := captureAtAttempt(s.queue, 1)
	c.Crashes = 1000
	s.parksWith(c, errFail, broker.ReasonCrashLoop, neverRuns)
}

// largestCounts checks that counts of the largest int32 do not overflow.
func largestCounts(s *fixture) {
	const most = 1<<31 - 1
	c := captureAtAttempt(s.queue, most)
	c.Lap = most
	wantAttempt := most
	if s.env.OpenWay { // such a driver passes all failure headers through Spent, which caps an attempt that may be forged
		wantAttempt = c.Spent(c.Origin).Attempt
	}
	if got := s.parksWith(c, errFail, broker.ReasonExhausted, runsOnce); got.Attempt != wantAttempt || got.Lap != most {
		s.Errorf("parked at attempt %d, lap %d", got.Attempt, got.Lap)
	}
}
