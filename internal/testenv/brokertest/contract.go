package brokertest

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
)

// The contract lists the behaviour that the same handler and policy get on every broker. Each case is a column of
// test/brokers/conformance/README.md, so it stays even if another topic tests the same thing in more detail.
// contract_attempts.go has the cases about attempt counts.
//
// To release a message is to give it back, and to reject or park it is to set it aside for a person. The capture, which
// case names call record or stamp, is the failure headers on a copy. Policy.Ladder is the backoff. A lease is how long
// a broker leaves an unsettled message with one consumer.
//
// Cases end with wantDepthsWithParked(n): the source queue is empty, and n messages are parked. wantEndWithParked(n)
// also checks that nothing still waits for a retry or in a hold.

var contractCases = []testCase{
	{name: "a_retry_comes_after_its_delay_and_not_before", run: retryOnTime, needs: all(delays)},
	{name: "a_hold_ends_after_its_time_and_not_before", run: holdOnTime, needs: all(holds)},
	{name: "a_release_is_redelivered", run: releaseRedelivered},
	{name: "a_release_comes_at_once", run: releaseAtOnce},
	{name: "a_released_message_does_not_block_the_next", run: releaseBlocksNobody},
	{name: "a_reject_parks_with_its_origin_and_reason", run: rejectParks},
	{name: "an_unacceptable_body_parks_as_malformed_and_not_otherwise", run: unacceptableParks},
	{name: "a_reject_without_a_reason_is_stamped_all_the_same", run: unspecifiedParks},
	{name: "a_parked_copy_carries_the_whole_record", run: wholeRecord},
	{name: "a_reject_without_a_place_to_go_keeps_the_original", run: missingParked, serial: true},
	// These two move a parked message, which takes a driver that can scan queues itself (a broker.Sifter).
	{name: "a_parked_copy_put_back_keeps_its_stamp", run: requeuedByHand, requires: hasOwnSifter},
	{name: "a_replayed_copy_starts_anew", run: replayResetsCounts, requires: hasOwnSifter},

	// The budget is the policy's number of attempts. A native limit is the broker's own limit on deliveries.
	{name: "a_spent_budget_parks_exactly_once", run: spentBudget, needs: all(delays)},
	{name: "a_restart_between_deliveries_changes_no_count", run: restartsBetween, needs: all(delays)},
	{name: "two_consumers_spend_one_budget", run: sharedBudget, needs: all(delays)},
	{name: "a_foreign_count_is_not_believed", run: foreignCount},
	{name: "a_budget_below_the_native_limit_acts_first", run: budgetBeforeNativeLimit, needs: all(delays), requires: hasLimited},
	{name: "a_native_limit_at_the_budget_is_told", run: nativeLimitWarns, requires: hasLimited},
}

const (
	// measurableDelay is long enough to distinguish from no delay.
	measurableDelay = time.Second

	// minDelayedGap is the shortest gap between two calls that passes for measurableDelay. It need only tell a delay
	// from none: retry.go and hold.go check the timing closely.
	minDelayedGap = measurableDelay * 7 / 10
)

// wantDelayed checks that the second call did not come early. The timeout of awaitCalls is the upper bound.
func (s *fixture) wantDelayed(calls []handlerCall) {
	s.Helper()
	if gap := calls[1].at.Sub(calls[0].at); gap < minDelayedGap {
		s.Errorf("it came again after %v, and was to come after %v", gap, measurableDelay)
	}
}

// retryOnTime checks that a retry waits for its delay. It checks the attempt too, because a message that comes back at
// the end of its lease also comes late enough, but for the wrong reason.
func retryOnTime(s *fixture) {
	s.publish("a")
	consumer := s.startConsumer(s.client, failFirst(1, errFail), func(c *holdfast.ConsumerConfig) { c.Policy.Ladder = []time.Duration{measurableDelay} })
	calls := consumer.awaitCalls(2)
	s.wantDelayed(calls)
	consumer.awaitEvents(holdfast.EventDone, 1)
	counters := consumer.stop()
	retriedOnce := counters.Delayed == 1 && counters.Received == 2
	if calls[1].message.Attempt != 2 || !retriedOnce {
		s.Errorf("attempt %d, counters %+v", calls[1].message.Attempt, counters)
	}
	s.wantEndWithParked(0)
}

// holdOnTime checks that a held message waits for the policy's time, and returns with a lap more and the same attempt.
func holdOnTime(s *fixture) {
	s.publish("a")
	consumer := s.startConsumer(s.client, failFirst(1, holdfast.Hold(errFail)), func(c *holdfast.ConsumerConfig) { c.Policy.Hold = measurableDelay })
	calls := consumer.awaitCalls(2)
	s.wantDelayed(calls)
	consumer.awaitEvents(holdfast.EventDone, 1)
	counters := consumer.stop()
	returned := calls[1].message
	heldOnce := counters.Held == 1 && counters.Received == 2
	if returned.Lap != 1 || returned.Attempt != 1 || !heldOnce {
		s.Errorf("attempt %d, lap %d, counters %+v", returned.Attempt, returned.Lap, counters)
	}
	s.wantEndWithParked(0)
}

// releaseRedelivered checks that a released message comes again. It is still at attempt 1, or at 2 if the broker counts
// every delivery as an attempt.
func releaseRedelivered(s *fixture) {
	session := s.consumeWithPrefetch(s.client, 1)
	s.publish("a")
	s.mustSettle(s.receive(session), broker.Settlement{Fate: broker.FateRelease})
	d := s.receive(session)
	if m := d.Message(); string(m.Body) != "a" || m.Attempt != s.attemptAfterRedeliveries(1) || m.Lap != 0 {
		s.Errorf("%q, attempt %d, lap %d", m.Body, m.Attempt, m.Lap)
	}
	s.mustSettle(d, doneSettlement)
	s.must(session.Close(s.ctx()))
	s.wantDepthsWithParked(0)
}

// releaseAtOnce checks that the release brings the message back, and not the end of its lease. The leases outlast the
// case, so the second receive would otherwise time out.
func releaseAtOnce(s *fixture) {
	s.useLongLeases()
	session := s.consumeWithPrefetch(s.client, 1)
	s.publish("a")
	first := s.receive(session)
	s.mustSettle(first, broker.Settlement{Fate: broker.FateRelease})
	d := s.receive(session)
	s.mustSettle(d, doneSettlement)
	s.must(session.Close(s.ctx()))
	s.wantDepthsWithParked(0)
}

// releaseBlocksNobody checks that both a released message and the next one arrive. It expects no order: some brokers
// put a released message before the next, and some behind it.
func releaseBlocksNobody(s *fixture) {
	session := s.consumeWithPrefetch(s.client, 2)
	s.publish("a", "b")
	s.mustSettle(s.receive(session), broker.Settlement{Fate: broker.FateRelease})
	came := map[string]bool{}
	for range 2 {
		d := s.receive(session)
		came[string(d.Message().Body)] = true
		s.mustSettle(d, doneSettlement)
	}
	if !came["a"] || !came["b"] {
		s.Errorf("only %v came", came)
	}
	s.must(session.Close(s.ctx()))
	s.wantDepthsWithParked(0)
}

// publishWithOrigin publishes m, through an exchange if the broker has any, and returns the exchange, key and queue by
// which it arrives. Without exchanges it returns only the queue, because the key is then up to the driver.
func (s *fixture) publishWithOrigin(m *broker.Message) broker.Origin {
	s.Helper()
	if s.env.PublishVia != nil {
		return s.publishVia(m)
	}
	s.env.Publish(s.T, s.queue, m)
	return broker.Origin{Queue: s.queue}
}

// rejectParks checks that holdfast.Park parks at once, and that the copy says where the message came from and why it
// failed. Here ReasonVerdict means that the handler asked for it.
func rejectParks(s *fixture) {
	want := s.publishWithOrigin(&broker.Message{Body: []byte("a"), ID: newID("a")})
	consumer := s.startConsumer(s.client, park)
	m := s.awaitOneParked()
	s.wantReason(m, broker.ReasonVerdict)
	got := m.Capture.Origin
	if s.env.PublishVia == nil { // the broker has no exchanges, so compare only the queue
		got = broker.Origin{Queue: got.Queue}
	}
	if got != want || m.Capture.Error != errFail.Error() {
		s.Errorf("parked from %+v with %q, not from %+v with %q", got, m.Capture.Error, want, errFail)
	}
	if counters := consumer.stop(); len(consumer.handlerCalls()) != 1 || counters.Parked != 1 {
		s.Errorf("%d calls, counters %+v", len(consumer.handlerCalls()), counters)
	}
	s.wantDepthsWithParked(1)
}

// unacceptableParks parks a body that cannot be decoded and one that can. Only the first may have the reason
// "malformed".
func unacceptableParks(s *fixture) {
	s.publish("{broken", "{}")
	h := holdfast.JSON(func(context.Context, map[string]int, *holdfast.Message) error { return holdfast.Park(errFail) })
	consumer := s.startConsumer(s.client, h)
	for _, m := range s.awaitParked(2) {
		want := broker.ReasonVerdict
		if !json.Valid(m.Message.Body) {
			want = broker.ReasonMalformed
		}
		s.wantReason(m, want)
	}
	consumer.stop()
	s.wantDepthsWithParked(2)
}

// unspecifiedParks checks that Park(nil) still gives the copy complete failure headers.
func unspecifiedParks(s *fixture) {
	s.publish("a")
	consumer := s.startConsumer(s.client, returning(holdfast.Park(nil)))
	s.wantReason(s.awaitOneParked(), broker.ReasonVerdict)
	consumer.stop()
	s.wantDepthsWithParked(1)
}

// wholeRecord checks the main fields of a parked copy's capture, and that the copy does not claim to be dead-lettered
// by the broker. A long error may be cut, and the times may be off by a second. Token is the producer's message id, and
// Capture.Release is the consumer's version.
func wholeRecord(s *fixture) {
	// The capture keeps 2 KiB of this text (Error), the hash of all of it, and the text of the wrapped error (Cause).
	long := fmt.Errorf("%s: %w", strings.Repeat("long ", 1000), errFail)
	s.env.Publish(s.T, s.queue, &broker.Message{Body: []byte("a"), ID: "token-1"})
	before := time.Now().Add(-time.Second)
	consumer := s.startConsumer(s.client, returning(holdfast.Park(long)))
	m := s.awaitOneParked()
	s.wantReason(m, broker.ReasonVerdict)
	c := m.Capture
	if !strings.HasPrefix(long.Error(), c.Error) || c.ErrorSHA256 == "" || c.Cause != errFail.Error() {
		s.Errorf("error %.40q, its hash %q, cause %q", c.Error, c.ErrorSHA256, c.Cause)
	}
	isFirstFailure := c.Attempt == 1 && c.Lap == 0 && c.Crashes == 0
	namesConsumer := c.Host != "" && c.Release == serviceVersion
	if !isFirstFailure || !namesConsumer || c.Token != "token-1" {
		s.Errorf("attempt %d, lap %d, crashes %d, host %q, release %q, token %q", c.Attempt, c.Lap, c.Crashes, c.Host, c.Release, c.Token)
	}
	for _, at := range []time.Time{c.FirstFailedAt, c.FailedAt} {
		if at.Before(before) || at.After(time.Now().Add(time.Second)) {
			s.Errorf("it says that it failed at %v", at)
		}
	}
	s.wantTimes(m.Message.Headers)
	if m.DeadLettered != "" {
		s.Errorf("it says that the broker dead-lettered it: %q", m.DeadLettered)
	}
	consumer.stop()
	s.wantDepthsWithParked(1)
}

// wantTimes checks that the headers with the times of failure are in RFC 3339. A driver may pack the whole capture into
// one header. These two are then absent, and parsing the capture has checked the times.
func (s *fixture) wantTimes(headers map[string]any) {
	s.Helper()
	for _, name := range []string{broker.HeaderFirstFailedAt, broker.HeaderFailedAt} {
		text, ok := headers[name].(string)
		if !ok {
			continue
		}
		if _, err := time.Parse(time.RFC3339Nano, text); err != nil {
			s.Errorf("%s: %v", name, err)
		}
	}
}
