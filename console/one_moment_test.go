package console

import (
	"context"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

func TestAPageHasNoCountFromBeforeAPlanThatEndsMeanwhile(t *testing.T) {
	for path, want := range map[string]string{ordersPage: "23 messages failed", "queues.csv": "main,orders,23,", "api/v1/queues": `"failed":23`} {
		t.Run(path, func(t *testing.T) {
			s := newReplaySite(t)
			s.fail(23, broker.ReasonExhausted, "no rate")
			s.fail(10, broker.ReasonExhausted, "address is unknown")
			s.awaitCounts(33, 0)
			discard, pollsAfterMove := false, 0
			c := Config{Access: allLocalUsers, Store: s.store, Brokers: []Broker{{Name: "main", Driver: s.broker, Queues: []string{"orders"}}}}
			c.PollQueues = func(_ context.Context, maxAge time.Duration) {
				if maxAge == 0 {
					pollsAfterMove++
				}
			}
			c.Look = func() Look { // a page asks for this after it has read the store's counts
				if discard {
					discard = false
					s.discard("address")
				}
				return Look{}
			}
			var err error
			s.console, err = Handler(c)
			s.must(err)
			s.open(path, nil, strings.Replace(want, "23", "33", 1))
			discard = true
			s.open(path, nil, want)
			s.open(path, nil, want)
			if pollsAfterMove != 1 {
				t.Errorf("one plan has caused %d polls", pollsAfterMove)
			}
		})
	}
}

func (s *replaySite) discard(filter failures.Filter) {
	by := failures.Act{By: "test", Why: "x"}
	p, err := s.store.Plans.New(s.Context(), failures.Request{Kind: failures.Discard, Filter: filter}, by)
	s.must(err)
	s.must(s.store.Plans.Start(s.Context(), p.ID, by))
	s.awaitPlan(p.ID, "the discard ends", hasEndedOrStopped)
}

func TestTheLastOutcomeOfAReplayCallsForNewCounts(t *testing.T) {
	t.Parallel()
	now := time.Now()
	result := func(done int64) planResult {
		p := failures.Plan{ID: 1, Stage: failures.Finished, ChangedAt: now}
		p.Total = 3
		p.Fates = map[failures.State]int64{failures.Done: done, failures.Sent: 3 - done}
		return resultsOf([]failures.Plan{p})[1]
	}
	if result(1) != result(2) || result(2) == result(3) {
		t.Errorf("%+v, %+v, %+v", result(1), result(2), result(3))
	}
}

func TestAReplayButNoDiscardRepairsAQueueOnEveryPage(t *testing.T) {
	for _, kind := range []string{"replay", "discard"} {
		t.Run(kind, func(t *testing.T) {
			s := newReplaySite(t)
			s.consume()
			s.awaitCounts(0, 0)
			s.fail(3, broker.ReasonExhausted, "no rate")
			s.awaitCounts(3, 0)
			s.awaitCounts(3, 0) // this poll is sure to see all three
			s.open("api/v1/queues", nil, `"state":"failing"`)
			if kind == "discard" {
				s.discard("queue:orders")
			} else {
				s.runPlan("plans", url.Values{"kind": {kind}, "q": {"queue:orders"}})
			}
			s.awaitPlan(1, "all have an outcome", func(p failures.Plan) bool { return p.Awaited() == 0 })
			for _, path := range []string{"api/v1/overview", "api/v1/queues", "api/v1/queue?broker=main&queue=orders"} {
				if page := s.open(path, nil, `"state":`); strings.Contains(page, `"state":"failing"`) != (kind == "discard") {
					t.Errorf("%s: %s", path, page)
				}
			}
		})
	}
}

func TestAQueueWithoutFailedMessagesHasNoOldFindingOfThem(t *testing.T) {
	t.Parallel()
	for failed, want := range map[int64]int{0: 1, 12: 2} {
		q := queueStatus{Findings: []doctor.Finding{{ID: "HF128"}, {ID: "HF001"}}}
		q.takeState(&queuestate.Status{FailedCount: queues.CountFailed(failed)})
		if len(q.Findings) != want {
			t.Errorf("with %d failed messages: %+v", failed, q.Findings)
		}
	}
}
