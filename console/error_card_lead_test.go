package console

import (
	"html"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/testenv"
	"github.com/holdfast-mq/holdfast/internal/testenv/policytest"
)

func TestACardWithoutAnErrorHasALeadByRoleAndMask(t *testing.T) {
	const failure = fingerprint.NoError + "rejected, from orders"
	s := newReplaySite(t)
	s.body = `{"order":%d,"step":"signoff"}`
	s.fail(20, broker.ReasonExhausted, failure)
	s.body = `{"order":%d,"step":"start"}`
	s.failMore(20, 3, broker.ReasonExhausted, failure)
	s.awaitCounts(23, 0)
	textFor := func(role Role, path string) string {
		h, err := Handler(withServe(Config{
			Store: s.store, Brokers: []Broker{{Name: "main", Driver: s.broker, Queues: []string{"orders"}}},
			Access: Access{Tokens: []Token{{Name: "person", Secret: secretOf("person"), Permission: Permission{Role: role}}}},
		}))
		s.must(err)
		answer := doRequest(h, "person", http.MethodGet, path)
		if answer.Code != http.StatusOK {
			t.Fatalf("%s answers %d: %s", path, answer.Code, answer.Body)
		}
		return html.UnescapeString(markup.ReplaceAllString(answer.Body.String(), " "))
	}
	testenv.Eventually(t, time.Minute, "an operator sees the lead", func() bool {
		return strings.Contains(textFor(Operator, ordersPage), "20 of 23 have body.step: signoff")
	})
	wantNoLead := func(who, text string) {
		if strings.Contains(text, "signoff") {
			t.Errorf("%s has the value: %s", who, text)
		}
	}
	wantNoLead("a reader", textFor(Reader, ordersPage))
	wantNoLead("the JSON", textFor(Operator, "api/v1/"+ordersPage))
	s.must(s.store.SetPolicy(t.Context(), failures.Policy{Hide: failures.Hiding{Fields: []string{"step"}}}, tester))
	wantNoLead("a page that hides it", textFor(Operator, ordersPage))
}

func TestACardDoesNotSumUpACopyOfAHiddenValue(t *testing.T) {
	s := newReplaySite(t)
	s.must(policytest.Weaken(t.Context(), s.store, failures.Policy{Hide: failures.Hiding{Fields: []string{"diagnosis"}}}, tester))
	s.body = `{"order":%d,"diagnosis":"leukemia","type":"leukemia","step":"signoff"}`
	s.fail(4, broker.ReasonExhausted, fingerprint.NoError+"rejected, from orders")
	s.awaitCounts(4, 0)
	h, err := Handler(withServe(Config{
		Store: s.store, Brokers: []Broker{{Name: "main", Driver: s.broker, Queues: []string{"orders"}}},
		Access: Access{Tokens: []Token{{Name: "person", Secret: secretOf("person"), Permission: Permission{Role: Operator}}}},
	}))
	s.must(err)
	var page string
	testenv.Eventually(t, time.Minute, "the card has the shared values", func() bool {
		page = doRequest(h, "person", http.MethodGet, ordersPage).Body.String()
		return strings.Contains(page, "body.step")
	})
	if strings.Contains(page, "body.type") {
		t.Errorf("the card names the copy: %s", page)
	}
}

func TestACardWithoutAnErrorNamesTheRecipe(t *testing.T) {
	s := newReplaySite(t)
	in, err := s.store.Intake(t.Context(), "main", "orders.dlq")
	s.must(err)
	death := map[string]any{"queue": "orders", "reason": "rejected", "count": int64(1)}
	letter := &broker.Message{ID: "a", Headers: map[string]any{"x-death": []any{death}}, Origin: broker.Origin{Queue: "orders"}}
	s.must(in.Keep(t.Context(), []*broker.Stored{{Queue: "orders.dlq", DeadLettered: "rejected", Message: letter}}))
	s.must(s.store.CatchUp(t.Context()))
	h, err := Handler(withServe(Config{
		Store: s.store, Brokers: []Broker{{Name: "main", Driver: s.broker, Queues: []string{"orders"}}},
		Access: Access{Tokens: []Token{{Name: "person", Secret: secretOf("person"), Permission: Permission{Role: Operator}}}},
	}))
	s.must(err)
	testenv.Eventually(t, time.Minute, "the card names the recipe", func() bool {
		return strings.Contains(doRequest(h, "person", http.MethodGet, ordersPage).Body.String(), "#plain-clients-of-rabbitmq")
	})
}
