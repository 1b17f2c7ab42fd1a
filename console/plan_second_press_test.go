package console

import (
	"maps"
	"net/url"
	"strings"
	"sync"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
)

const noSecondReplay = "No second replay was made"

// askTwice returns the answers of two people who have the same question open. It is about 2 stored and 3 held messages.
func (s *replaySite) askTwice() (first, second url.Values) {
	s.fail(2, broker.ReasonExhausted, "no rate")
	s.fail(3, "", "no rate")
	s.awaitCounts(2, 3)
	page := s.await(ordersPage, "Replay 5…")
	return s.ask(page, "replay"), s.ask(page, "replay")
}

// previewWith returns an answer that asks for the preview, with other values.
func previewWith(form, other url.Values) url.Values {
	form.Del("start")
	maps.Copy(form, other)
	return form
}

// answerAsAnother makes a plan whose author is not the site's usual user.
func (s *replaySite) answerAsAnother(form url.Values) {
	s.Helper()
	h, err := Handler(Config{Store: s.store, Access: Access{Tokens: []Token{{Name: "ben", Secret: secretOf("ben"), Permission: Permission{Role: Admin}}}}})
	s.must(err)
	if out := postAs(s.T, h, "ben", "plans", form); out.Header().Get("Location") == "" {
		s.Fatalf("status %d: %s", out.Code, out.Body)
	}
}

func (s *replaySite) expectPlans(want int) {
	s.Helper()
	plans, err := s.store.Plans.List(s.Context(), failures.Paging{})
	s.must(err)
	if len(plans.Items) != want {
		s.Errorf("there are %d plans, want %d", len(plans.Items), want)
	}
}

func TestTheSecondPersonSeesTheReplayThatHasTheirMessages(t *testing.T) {
	s := newReplaySite(t)
	first, second := s.askTwice()
	first.Del("start")
	s.answer(first)
	s.open(s.answer(second), nil, noSecondReplay, "Replay of 5 messages is ready")
	s.expectPlans(1)
}

func TestTheSecondPersonSeesTheReplayThatHasSentTheirMessages(t *testing.T) {
	s := newReplaySite(t)
	processed := s.consume()
	first, second := s.askTwice()
	s.answer(first)
	s.await(ordersPage, `class="card edge-good" id="p1"`)
	s.open(s.answer(second), nil, noSecondReplay, "Replay of 5 messages: 5 done")
	s.expectPlans(1)
	if processed.Load() != 5 {
		t.Errorf("the service got %d messages, want 5", processed.Load())
	}
}

func TestTheSecondPersonSeesTheReplayOfATemporaryCopy(t *testing.T) {
	for name, query := range map[string]string{
		"a queue's page": replayOfOrders + fromOrdersPage,
		"a group's page": "kind=replay&q=group:" + broker.Fingerprint("no rate"),
	} {
		t.Run(name, func(t *testing.T) {
			s := newCopySite(t)
			s.fail(4, broker.ReasonExhausted, "no rate")
			s.startCopy(s.broker, nil)
			processed := s.consume()
			first, second := s.question(query), s.question(query)
			s.answer(first)
			s.awaitPlan(1, "all are done", func(p failures.Plan) bool { return hasEnded(p) && p.Fates[failures.Done] == 4 })
			s.open(s.answer(second), nil, noSecondReplay, "Replay of 4 messages: 4 done")
			s.open("plans", nil, ">orders<", "no rate")
			s.expectPlans(1)
			if processed.Load() != 4 {
				t.Errorf("the service got %d messages, want 4", processed.Load())
			}
		})
	}
}

func TestPressesAtTheSameMomentMakeOnePlan(t *testing.T) {
	s := newReplaySite(t)
	form, _ := s.askTwice()
	form.Del("start")
	var people sync.WaitGroup
	for range 6 {
		own := maps.Clone(form)
		own.Set("once", randomID())
		people.Go(func() {
			if next := s.answer(own); !strings.HasPrefix(next, "plans/1") {
				t.Errorf("a press leads to %q", next)
			}
		})
	}
	people.Wait()
	s.expectPlans(1)
}

func TestASecondReplayThatDiffersGetsItsOwnPlan(t *testing.T) {
	for name, c := range map[string]struct {
		first, second url.Values
		want          string
	}{
		"it has further messages":    {first: url.Values{"limit": {"1"}}, want: "Start: replay 4"},
		"it has further held ones":   {first: url.Values{"include_held": {"false"}}, want: "Start: replay 3"},
		"the first is a discard":     {first: url.Values{"kind": {"discard"}}, second: url.Values{"include_held": {"false"}}, want: "was cancelled"},
		"it goes to another queue":   {second: url.Values{"to_queue": {"orders.dlq"}}, want: "was cancelled"},
		"the first edits its copies": {first: url.Values{"change": {"set body.order=7"}}, second: url.Values{"include_held": {"false"}}, want: "was cancelled"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newReplaySite(t)
			first, second := s.askTwice()
			maps.Copy(second, c.second)
			s.answerAsAnother(previewWith(first, c.first))
			s.open(s.answer(second), nil, c.want, ">plan 1</a>")
			s.expectPlans(2)
		})
	}
}

func TestASecondReplaySaysWhyItRefusesMessagesThatTheFirstHasNotSelected(t *testing.T) {
	s := newReplaySite(t)
	s.fail(2, broker.ReasonExhausted, "no rate")
	s.fail(1, broker.ReasonMalformed, "not JSON")
	s.awaitCounts(3, 0)
	second := s.ask(s.await(ordersPage, "Replay all 3…"), "replay")
	s.answer(url.Values{"kind": {"replay"}, "q": {"group:" + broker.Fingerprint("no rate")}, "why": {"fixed"}})
	s.open(s.answer(second), nil, "<b>1</b> refused", ">plan 1</a>")
}

func TestASecondReplayOfTheMessagesOfTwoPlansLeadsToTheList(t *testing.T) {
	s := newReplaySite(t)
	_, second := s.askTwice()
	for _, limit := range []string{"1", "4"} {
		s.open("api/v1/plans", url.Values{"kind": {"replay"}, "q": {"queue:orders"}, "limit": {limit}, "why": {"fixed"}})
	}
	s.open(s.answer(second), nil, noSecondReplay, "Replay of 1 message<", "Replay of 4 messages")
	s.expectPlans(2)
}

func TestTheAPIGetsAPlanOfItsOwnAlthoughAnotherHasItsMessages(t *testing.T) {
	s := newReplaySite(t)
	s.askTwice()
	for _, want := range []string{`"plan":1`, `"plan":2`} {
		s.open("api/v1/plans", url.Values{"kind": {"replay"}, "q": {"queue:orders"}, "why": {"fixed"}}, want)
	}
}
