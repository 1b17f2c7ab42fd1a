package triage_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/triage"
)

// expiringBroker is a broker whose messages have an expiration. It keeps that of the last copy.
type expiringBroker struct {
	*fixture
	has  time.Duration
	copy *time.Duration
}

func (e expiringBroker) Sift(
	ctx context.Context, queue string, o broker.SiftOptions, pick func(context.Context, *broker.Stored) (broker.Action, error),
) (broker.Sifted, error) {
	return e.fixture.Sift(ctx, queue, o, func(ctx context.Context, m *broker.Stored) (broker.Action, error) {
		m.Expiration = e.has
		a, err := pick(ctx, m)
		*e.copy = a.Expiration
		return a, err
	})
}

func TestReplay_of_what_expires(t *testing.T) {
	const had = 3 * time.Hour
	sent := func(ago time.Duration) func(*broker.Message) {
		return func(m *broker.Message) { m.Timestamp = time.Now().Add(-ago) }
	}
	for name, tc := range map[string]struct {
		expiration triage.Expiration
		has, want  time.Duration
		message    func(*broker.Message)
		why        string
	}{
		"is_dropped_unless_told":          {has: had},
		"begins_anew":                     {expiration: triage.ExpirationRestart, has: had, want: had},
		"has_what_is_left":                {expiration: triage.ExpirationKeep, has: had, message: sent(time.Hour), want: 2 * time.Hour},
		"counts_from_the_first_failure":   {expiration: triage.ExpirationKeep, has: had, want: time.Hour},
		"never_has_more_than_it_had":      {expiration: triage.ExpirationKeep, has: had, message: sent(-time.Hour), want: had},
		"is_refused_when_its_time_is_up":  {expiration: triage.ExpirationKeep, has: had, message: sent(4 * time.Hour), why: "its time was over"},
		"needs_none_where_there_was_none": {expiration: triage.ExpirationKeep},
		"ignores_a_timestamp_in_milliseconds": {
			expiration: triage.ExpirationKeep, has: had, want: time.Hour,
			message: func(m *broker.Message) { m.Timestamp = time.Unix(time.Now().UnixMilli(), 0) },
		},
		"is_refused_where_copies_have_none": {
			expiration: triage.ExpirationRestart, why: "cannot be restored",
			message: func(m *broker.Message) { m.Headers[broker.HeaderExpiration] = "10800000" },
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := newFixture(t)
				d.put(parked, newCapture("a"), tc.message)
				var got time.Duration
				why := ""
				o := triage.ReplayOptions{Queue: source, Expiration: tc.expiration}
				o.Refused = func(r triage.Refusal) { why = r.Why }
				_, outcome, err := triage.Replay(t.Context(), expiringBroker{d, tc.has, &got}, place, o)
				if err != nil || got != tc.want || outcome.Moved+outcome.Refused != 1 || (why == "") != (tc.why == "") || !strings.Contains(why, tc.why) {
					t.Errorf("%v, refused because of %q, %+v, %v", got, why, outcome, err)
				}
			})
		})
	}
}

func TestReplay_refuses_what_expires_while_it_runs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newFixture(t)
		d.fill(4) // they failed two hours ago
		o := triage.ReplayOptions{Queue: source, Expiration: triage.ExpirationKeep}
		o.Rate = 1
		_, outcome, err := triage.Replay(t.Context(), expiringBroker{d, 2*time.Hour + 1500*time.Millisecond, new(time.Duration)}, place, o)
		if err != nil || outcome.Moved != 2 || outcome.Refused != 2 {
			t.Errorf("%+v, %v", outcome, err)
		}
	})
}
