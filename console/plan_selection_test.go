package console

import (
	"fmt"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/failures"
)

// failIn parks n messages that have failed in another queue than orders.
func (s *replaySite) failIn(queue string, n int, failure string) {
	for i := range n {
		c := &broker.Capture{ID: fmt.Sprint(queue, i), Attempt: 5, Reason: broker.ReasonExhausted, Error: failure, Origin: broker.Origin{Queue: queue}, FirstFailedAt: time.Now(), FailedAt: time.Now()}
		m := &broker.Message{Body: []byte("{}"), Headers: map[string]any{}}
		c.Each(func(name string, v any) { m.Headers[name] = v })
		s.must(s.broker.Publish(s.Context(), broker.Target{Exchange: membroker.Exchange, Key: "orders.parked"}, m))
	}
}

// newTwoQueueSite has one error, with 10 messages of orders and 5 of ship.
func newTwoQueueSite(t *testing.T) *replaySite {
	s := newReplaySite(t)
	s.fail(10, broker.ReasonExhausted, "no rate")
	s.failIn("ship", 5, "no rate")
	s.awaitCounts(15, 0)
	s.await(noRatePage, "Discard 15…")
	return s
}

func (s *replaySite) plan(id int64) failures.Plan {
	s.Helper()
	p, err := s.store.Plans.Get(s.Context(), id)
	s.must(err)
	return p
}

func TestADiscardNamesEachQueue(t *testing.T) {
	s := newTwoQueueSite(t)
	const both = "<b>10</b> of orders, <b>5</b> of ship."
	q := "group:" + broker.Fingerprint("no rate")
	s.open("plans/new?kind=discard&q="+q, nil, "Discard 15 messages?", both)
	s.open(s.send("plans", url.Values{"kind": {"discard"}, "q": {q}, "why": {"tests"}}), nil, both)
	s.open("plans", nil, ">orders, ship<")
	s.open(noRatePage, nil, "Of orders, ship.")

	// A limit that leaves ship out must not name it.
	next := s.send("plans", url.Values{"kind": {"discard"}, "q": {q}, "why": {"tests"}, "limit": {"3"}, "rate": {"1000"}})
	s.open(next, nil, `id="queues"><b>3</b> of orders.`, "the oldest 3", "1000 a second")
	s.startAndAwait(2, 0)
	s.open("messages?q=state:discarded", nil, "Undo in plan 2")
	s.send("plans/2/undo", url.Values{})
	s.open("plans", nil, ">undone<")
}

func TestAQuestionNamesTheQueuesOfGroupsThatItDoesNotList(t *testing.T) {
	s := newReplaySite(t)
	for i, word := range strings.Fields("apple bread cheese dates eggs figs grapes honey ice jam") {
		s.failMore(2*i, 2, broker.ReasonExhausted, word)
	}
	s.failIn("ship", 1, "no address")
	s.awaitCounts(21, 0)
	s.await("plans/new?kind=discard&q=state:failed", "<b>20</b> of orders, <b>1</b> of ship.")
}

func TestALinkFromAQueuesPageKeepsTheQueue(t *testing.T) {
	s := newTwoQueueSite(t)
	link := regexp.MustCompile(`class="row" href="[./]*(failures/[^"]+)"`).FindStringSubmatch(s.await(ordersPage, "Replay 10…"))
	group := s.open(link[1], nil, "Discard these…")
	filters := regexp.MustCompile(`plans/new">\s*<input type="hidden" name="q" value="([^"]+)"`).FindAllStringSubmatch(group, -1)
	if len(filters) != 3 {
		t.Errorf("want the buttons on top, those for ticked rows and those for the list, got %q", filters)
	}
	for _, q := range filters {
		s.open("plans/new?kind=discard&q="+url.QueryEscape(q[1]), nil, "Discard 10 messages of orders?")
	}
}

func TestGoingBackFromAPreviewReplacesIt(t *testing.T) {
	for name, c := range map[string]struct {
		first, second url.Values
		isRight       func(failures.Plan) bool
	}{
		"a limit and a rate": {nil, url.Values{"limit": {"2"}, "rate": {"1"}}, func(p failures.Plan) bool { return p.Total == 2 && p.Rate == 1 }},
		"a rate":             {nil, url.Values{"rate": {"1"}}, func(p failures.Plan) bool { return p.Total == 5 && p.Rate == 1 }},
		"no rate":            {url.Values{"rate": {"1"}}, nil, func(p failures.Plan) bool { return p.Total == 5 && p.Rate == 0 }},
		"an edit": {
			url.Values{"kind": {"edit"}, "change": {"set body.oder:=7"}},
			url.Values{"kind": {"edit"}, "change": {"set body.order:=7"}},
			func(p failures.Plan) bool { return p.Total == 2 && p.Changes[0] == "set body.order:=7" },
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newReplaySite(t)
			first, second := s.askTwice()
			s.answer(previewWith(first, c.first))
			s.open("plans/new?kind=replay&q="+url.QueryEscape(first.Get("q")), nil, "Replay 5 messages", "This replaces your")
			s.answer(previewWith(second, c.second))
			if old, p := s.plan(1), s.plan(2); old.Stage != failures.Cancelled || p.Stage != failures.Ready || !c.isRight(p) {
				t.Errorf("the first plan is %s, and the second is %+v", old.Stage, p)
			}
		})
	}
}

func TestARefusedCorrectionKeepsThePreview(t *testing.T) {
	s := newGroupSite(t, 2)
	form := url.Values{"kind": {"edit"}, "q": {"queue:orders"}, "change": {"set body.order:=7"}, "why": {"fixed"}}
	s.send("plans", form)
	form.Set("change", "sett body.order")
	s.open("plans", form, "That did not work")
	if stage := s.plan(1).Stage; stage != failures.Ready {
		t.Errorf("the plan is %s", stage)
	}
}

func TestAQuestionNamesThePlanThatHasItsMessages(t *testing.T) {
	s := newReplaySite(t)
	_, all := s.askTwice()
	_, err := s.store.Plans.New(t.Context(), failures.Request{Kind: failures.Replay, Filter: "queue:orders", IncludeHeld: true, Limit: 3}, tester)
	s.must(err)
	const inPlan = ` in <a href="./../plans/1">plan 1</a>, which is ready to start. Cancel that one to free `
	some := s.open("plans/new?kind=replay&q="+url.QueryEscape(all.Get("q")), nil, "Replay 2 messages to orders?", "<b>3</b> are"+inPlan+"them.")
	one := s.open("plans/new?kind=replay&q=number:1", nil, "Another plan has this message", "<b>1</b> is"+inPlan+"it.")
	if strings.Contains(some, `name="start"`) || strings.Contains(one, `name="why"`) {
		t.Errorf("a question offers too much:\n%s\n%s", some, one)
	}
	s.open("messages/1/edit", nil, "Cancel that one to free it")
}

func TestAnotherPersonsReplayNeverStandsInForASmallerOne(t *testing.T) {
	for name, asked := range map[string]url.Values{"one message": {"q": {"number:1"}}, "a limit": {"limit": {"2"}}, "a rate": {"rate": {"1"}}} {
		t.Run(name, func(t *testing.T) {
			s := newReplaySite(t)
			first, second := s.askTwice()
			s.answerAsAnother(previewWith(first, nil))
			page := s.open(s.answer(previewWith(second, asked)), nil, ">plan 1</a>", "Cancel that one to free")
			if strings.Contains(page, "Start: replay") || s.plan(1).Stage != failures.Ready {
				t.Errorf("the first plan is %s, and the second person gets %s", s.plan(1).Stage, page)
			}
		})
	}
}

func TestAnotherPlanFromAPlansPageKeepsItsRate(t *testing.T) {
	s := newGroupSite(t, 1)
	s.send("plans", url.Values{"kind": {"replay"}, "q": {"queue:orders"}, "rate": {"2.5"}, "why": {"fixed"}})
	s.failMore(1, 1, broker.ReasonExhausted, "no rate")
	link := regexp.MustCompile(`href="[./]*([^"]+)">Plan another`).FindStringSubmatch(s.await("plans/1", "Plan another"))
	s.open(link[1], nil, `id="options" open`, `name="rate" value="2.5"`)
}
