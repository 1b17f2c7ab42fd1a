package console

import (
	"net/url"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
)

// failWithManyErrors parks malformed messages in more groups than a question shows, and returns their number.
func (s *replaySite) failWithManyErrors() (n int64) {
	for i, field := range strings.Fields("Name Street City Country Currency Amount Coupon Tax Carrier Weight Colour Size") {
		s.failMore(int(n), 2, broker.ReasonMalformed, field+"Error: "+strings.Repeat("bad ", i+1))
		n += 2
	}
	return n
}

func TestTheQuestionTicksTheBoxIfAllMessagesAreMalformed(t *testing.T) {
	s := newReplaySite(t)
	processed := s.consume()
	n := s.failWithManyErrors()
	s.awaitCounts(n, 0)
	s.open("api/v1/plans/dry-run", url.Values{"kind": {"replay"}, "q": {"queue:orders"}}, `"moved":0,`, "malformed")
	form := s.ask(s.await(ordersPage, "Replay all 24…"), "replay", "Replay 24 messages", "These are 10 of", "Replay 24</button>", "plan new --malformed")
	if next := s.answer(form); next != ordersPage {
		t.Fatalf("a yes leads to %q", next)
	}
	s.awaitPlan(1, "all are done", func(p failures.Plan) bool { return p.Fates[failures.Done] == n })
	if processed.Load() != n {
		t.Errorf("%d were processed", processed.Load())
	}
}

func TestTheQuestionLeavesTheBoxEmptyIfOneMessageIsNotMalformed(t *testing.T) {
	for name, reason := range map[string]broker.Reason{"parked": broker.ReasonExhausted, "held": ""} {
		t.Run(name, func(t *testing.T) {
			s := newReplaySite(t)
			n := s.failWithManyErrors()
			s.fail(1, reason, "no rate")
			if reason == "" {
				s.awaitCounts(n, 1)
			} else {
				s.awaitCounts(n+1, 0)
			}
			form := s.question(replayOfOrders, "Replay 25 messages", "Also replay the 24", "Replay 1</button>")
			if form.Has("malformed") {
				t.Error("the box is ticked")
			}
			s.expectPreview(form, "Start: replay 1")
		})
	}
}
