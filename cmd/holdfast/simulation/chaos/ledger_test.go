package chaos

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
)

// TestLedger replays the events of one message. A word with a capital is a marked call.
func TestLedger(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		kind         messageKind
		events, want string
	}{
		{kindGood, "confirmed done", "done"},
		{kindGood, "done", "done"},
		{kindGood, "confirmed", "lost"},
		{kindGood, "", "unconfirmed"},
		{kindFlaky, "fails", "lost"},
		{kindFlaky, "fails Fails Done", "done"},
		{kindGood, "done Done", "done repeated"},
		{kindGood, "Done done", "done repeated"},
		{kindGood, "done done", "done repeated unmarked"},
		{kindGood, "confirmed crash_loop", "wrong"},
		{kindGood, "done crash_loop", "wrong"},
		{kindBad, "fails exhausted exhausted", "parked twice"},
		{kindBad, "fails exhausted", "parked"},
		{kindBad, "fails early", "wrong"},
		{kindBad, "serve fails early Done", "wrong"},
		{kindBad, "fails exhausted crash_loop", "wrong twice"},
		{kindBad, "done", "wrong"},
		{kindBad, "serve fails exhausted", "lost"},
		{kindBad, "serve fails exhausted Done", "done"},
		{kindKiller, "serve fails crash_loop", "parked"},
		{kindKiller, "fails exhausted", "wrong"},
		{kindGood, "done kill done", "done repeated forgotten"},
		{kindGood, "done kill done fault done", "done repeated forgotten"},
		{kindGood, "done fault kill done", "done repeated unmarked"},
		{kindGood, "kill fault done done", "done repeated unmarked"},
	} {
		l := newLedger(strings.HasPrefix(c.events, "serve"))
		id := l.add(c.kind)
		park := func(reason broker.Reason, attempt int) {
			l.recordParked(&broker.Stored{Message: &broker.Message{Body: fmt.Appendf(nil, `{"id":%d}`, id)}, Capture: &broker.Capture{Reason: reason, Attempt: attempt}})
		}
		for word := range strings.FieldsSeq(strings.TrimPrefix(c.events, "serve")) {
			switch lower := strings.ToLower(word); lower {
			case "confirmed":
				l.confirm(id)
			case "kill", "fault":
				l.beginFault(word == "kill")
			case "done", "fails":
				l.recordCall("one", fmt.Appendf(nil, `{"id":%d,"done":%t,"marked":%t}`, id, lower == "done", lower != word))
			case "early":
				park(broker.ReasonExhausted, 4)
			default:
				park(broker.Reason(word), 5)
			}
		}
		a := l.account()
		for word, n := range map[string]int{
			"done": a.Done, "parked": a.Parked, "unconfirmed": a.Unconfirmed, "repeated": a.Repeated, "forgotten": a.Forgotten,
			"lost": a.Lost.Count, "wrong": a.WrongFate.Count, "unmarked": a.Unmarked.Count, "twice": a.ParkedTwice,
		} {
			if n != strings.Count(c.want, word) {
				t.Errorf("a %s message, %q: %s is %d, want %q", c.kind, c.events, word, n, c.want)
			}
		}
		if fails := c.want == "lost" || strings.HasPrefix(c.want, "wrong") || strings.HasSuffix(c.want, "unmarked"); fails != (len(a.problems()) > 0) {
			t.Errorf("a %s message, %q: the problems are %q", c.kind, c.events, a.problems())
		}
	}
}

func TestLedger_finds_a_message_that_a_later_one_of_its_key_has_overtaken(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		first     messageKind
		successes []int // ids, in the order of time
		want      int
	}{
		"in order":            {kindFlaky, []int{1, 2, 3}, 0},
		"repeated in order":   {kindFlaky, []int{1, 2, 1, 2, 3}, 0},
		"a retry comes last":  {kindFlaky, []int{2, 3, 1}, 1},
		"a replay comes last": {kindBad, []int{2, 3, 1}, 0},
	} {
		l := newLedger(true)
		for _, kind := range []messageKind{c.first, kindGood, kindGood} {
			l.update(l.add(kind), func(e *ledgerEntry) { e.key, e.confirmed = "same", true })
		}
		for second, id := range slices.Backward(c.successes) { // lines can arrive in any order
			l.recordCall("consumer", fmt.Appendf(nil, `{"id":%d,"done":true,"at":"2026-01-01T00:00:0%dZ"}`, id, second))
		}
		if got := l.account().Overtaken.Count; got != c.want {
			t.Errorf("%s: %d are overtaken, want %d", name, got, c.want)
		}
	}
}
