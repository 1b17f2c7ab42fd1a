package console

import (
	"context"
	"net/url"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/testenv"
)

var formValue = regexp.MustCompile(`(?:type="hidden"|class="first") name="(\w+)" value="(.*?)">`)

// ask follows the link, and returns what the first button of its question would send.
func (s *replaySite) ask(page, id string, texts ...string) url.Values {
	s.Helper()
	link := regexp.MustCompile(`id="` + id + `" href="[./]*([^"]+)"`).FindStringSubmatch(page)
	if link == nil {
		s.Fatalf("there is no link %s:\n%s", id, page)
	}
	_, question, _ := strings.Cut(s.open(link[1], nil, texts...), `id="question"`)
	form := url.Values{"why": {"fixed"}}
	for _, field := range formValue.FindAllStringSubmatch(question, -1) {
		form.Set(field[1], field[2])
	}
	if strings.Contains(question, `name="malformed" value="true" checked`) {
		form.Set("malformed", "true")
	}
	return form
}

// answer returns the address to which the console then leads.
func (s *replaySite) answer(form url.Values) string {
	s.Helper()
	return strings.TrimLeft(s.request("plans", form).Header().Get("Location"), "./")
}

func (s *replaySite) expectPreview(form url.Values, texts ...string) {
	s.Helper()
	next := s.answer(form)
	if !strings.HasPrefix(next, "plans/1") {
		s.Fatalf("a yes leads to %q", next)
	}
	s.open(next, nil, texts...)
	p, err := s.store.Plans.Get(s.Context(), 1)
	s.must(err)
	if p.Stage.Active() || p.Stage.Final() || p.ToGo() != p.Total {
		s.Errorf("the plan is %s, and has %d of %d to go", p.Stage, p.ToGo(), p.Total)
	}
}

// consume counts the messages that the mended service gets.
func (s *replaySite) consume() *atomic.Int64 {
	var processed atomic.Int64
	consumer, err := holdfast.NewConsumer(s.broker, holdfast.ConsumerConfig{Queue: "orders", Handler: func(context.Context, *holdfast.Message) error {
		processed.Add(1)
		return nil
	}})
	s.must(err)
	var running sync.WaitGroup
	running.Go(func() { _ = consumer.Run(s.Context()) })
	s.Cleanup(running.Wait)
	testenv.Eventually(s, time.Minute, "it consumes", func() bool {
		depth, err := s.broker.Depth(s.Context(), "orders")
		return err == nil && depth.Consumers > 0
	})
	return &processed
}

func TestAYesStartsTheReplayAndItsPageShowsTheResult(t *testing.T) {
	s := newReplaySite(t)
	processed := s.consume()
	s.fail(2, broker.ReasonExhausted, "no rate")
	s.fail(5, "", "no rate")
	s.awaitCounts(2, 5)
	form := s.ask(s.await(ordersPage, "Replay 7…"), "replay", "Replay 7 messages to orders?", "no rate")
	if next := s.answer(form); next != ordersPage {
		t.Fatalf("a yes leads to %q", next)
	}
	s.answer(form)
	s.open(ordersPage, nil, `id="p1"`, "“fixed”")
	s.await(ordersPage, `class="card edge-good" id="p1"`)
	plans, err := s.store.Plans.List(t.Context(), failures.Paging{})
	if err != nil || len(plans.Items) != 1 || processed.Load() != 7 {
		t.Errorf("two clicks on one form have made %d plans, and %d calls (%v)", len(plans.Items), processed.Load(), err)
	}
}

func TestAYesSendsNoMoreThanTheQuestionHasShown(t *testing.T) {
	s := newReplaySite(t)
	s.consume()
	s.fail(2, "", "no rate")
	s.awaitCounts(0, 2)
	form := s.ask(s.await(ordersPage, "Replay 2…"), "replay")
	s.failMore(2, 3, "", "no rate")
	s.expectPreview(form, "Start: replay 5")
}

func TestAYesLeadsToThePreviewIfThatHasMoreToSay(t *testing.T) {
	for name, c := range map[string]struct {
		stage         func(*replaySite)
		lacksConsumer bool
		options       url.Values
		want          string
	}{
		"no consumer": {want: "Nobody consumes orders", lacksConsumer: true, stage: func(s *replaySite) {
			s.fail(1, broker.ReasonExhausted, "no rate")
		}},
		"a wrapper": {want: "may be a wrapper", stage: func(s *replaySite) {
			wrapper := &broker.Message{Body: []byte(`{"reason":"timeout","event":{"id":7,"qty":2}}`)}
			s.must(s.broker.Publish(s.Context(), broker.Target{Queue: "orders.dlq"}, wrapper))
		}},
		"no trial": {want: "Start: replay 1", options: url.Values{"no_trial": {"true"}}, stage: func(s *replaySite) {
			s.fail(1, broker.ReasonExhausted, "no rate")
		}},
		"an approval": {want: "approv", stage: func(s *replaySite) {
			s.must(s.store.SetPolicy(s.Context(), failures.Policy{Approval: true}, tester))
			s.fail(1, broker.ReasonExhausted, "no rate")
		}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newReplaySite(t)
			if !c.lacksConsumer {
				s.consume()
			}
			c.stage(s)
			s.awaitCounts(1, 0)
			form := s.ask(s.await(ordersPage, "Replay 1…"), "replay")
			form.Set("start", "1")
			for option := range c.options {
				form.Set(option, c.options.Get(option))
			}
			s.expectPreview(form, c.want)
		})
	}
}

func TestTheNextStepAfterARefusalQuotesALabelOfTheForm(t *testing.T) {
	t.Parallel()
	draft := draftPage{Kind: failures.Replay, HasDeadLetters: true, Malformed: 1}
	draft.Total = 1
	draft.Messages.N = 2
	form := renderMain(t, "draft", draft)
	quoted := regexp.MustCompile(`“(.*?)”`)
	for code, step := range nextSteps {
		if label := quoted.FindStringSubmatch(step); label != nil && !strings.Contains(form, label[1]) {
			t.Errorf("the step after %s names %q, which the form lacks", code, label[1])
		}
	}
}
