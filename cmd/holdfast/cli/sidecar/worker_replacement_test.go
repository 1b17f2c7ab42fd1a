//go:build unix

package sidecar

import (
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/internal/consumer/handlercall"
)

// breakableWorker answers all messages as it has answered the first bad one.
const breakableWorker = `echo >> starts; verdict=done; ready
while next; do case $body in retry|park) verdict=$body;; esac; say $verdict; done`

func TestWorker_is_replaced_after_failures_in_a_row(t *testing.T) {
	t.Parallel()
	w := newWorkerFixture(t, breakableWorker)
	for _, body := range []string{"retry", "retry", "retry", "a", "b"} {
		w.wants(body, "retry", anyError)
	}
	w.wants("c", "done", anyError)
	if starts := len(w.read("starts")); starts != 2 {
		t.Errorf("%d starts", starts)
	}
}

func TestWorker_is_replaced_before_a_call_that_decides(t *testing.T) {
	t.Parallel()
	w := newWorkerFixture(t, breakableWorker)
	w.wants("retry", "retry", anyError)
	if _, err := w.Handle(t.Context(), &holdfast.Message{Body: []byte("a"), Attempt: lateAttempt}); err != nil {
		t.Errorf("a late attempt: %v", err)
	}
	w.wants("park", "park", anyError)
	if _, err := w.Handle(handlercall.AsBrakeProbe(t.Context(), handlercall.BrakeProbe{}), &holdfast.Message{Body: []byte("a")}); err != nil {
		t.Errorf("the brake's probe: %v", err)
	}
}

func TestWorker_is_not_replaced_for_poison_that_the_brake_ignores(t *testing.T) {
	t.Parallel()
	w := newWorkerFixture(t, `echo >> starts; ready; while next; do say $body; done`)
	probe := handlercall.AsBrakeProbe(t.Context(), handlercall.BrakeProbe{IgnoresPoison: true})
	for i, c := range []struct {
		verdict string
		starts  int
	}{{"park", 1}, {"malformed", 1}, {"park", 1}, {"retry", 1}, {"park", 2}, {"done", 2}} {
		_, err := w.Handle(probe, &holdfast.Message{Body: []byte(c.verdict)})
		if starts := len(w.read("starts")); verdictOf(err) != c.verdict || starts != c.starts {
			t.Errorf("probe %d: %s after %d starts, want %+v", i, verdictOf(err), starts, c)
		}
	}
}

func TestReplacements_are_rare_unless_they_help(t *testing.T) {
	t.Parallel()
	for helped, want := range map[bool]int{true: 100, false: 7} {
		var budget replacementBudget
		now := time.Unix(1_700_000_000, 0)
		replaced := 0
		for range 100 { // seconds, which is also how long a start takes
			if budget.chargeAndAllow(helped, now) {
				replaced++
				budget.replacedAt = now
			}
			now = now.Add(time.Second)
			budget.workerIsReady(now)
		}
		if replaced != want {
			t.Errorf("helped %v: %d replacements, want %d", helped, replaced, want)
		}
	}
}

func TestReplacements_that_have_cured_a_message_need_no_budget_before_a_late_attempt(t *testing.T) {
	t.Parallel()
	for _, cured := range []bool{true, false} {
		slot := &workerSlot{budget: replacementBudget{lastCost: time.Minute, paidUntil: time.Now().Add(time.Hour)}}
		p := &process{}
		if cured {
			p.answers.add(&call{message: &holdfast.Message{ID: "a", Attempt: 2}}, &workerResponse{Verdict: "done"})
		}
		p.answers.add(&call{message: &holdfast.Message{ID: "bad"}}, &workerResponse{Verdict: "retry"})
		if slot.beginReplacementIfDue(p, []*call{{ctx: t.Context(), message: &holdfast.Message{ID: "b", Attempt: 5}}}) != cured {
			t.Errorf("cured %v", cured)
		}
	}
}
