package console

import (
	"net/url"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
)

func TestThePageOfAnErasureAsksAboutUncertainMessages(t *testing.T) {
	s := newReplaySite(t)
	s.body = `{"file":"ada@example.org.%d.pdf"}`
	s.fail(2, broker.ReasonExhausted, "no")
	s.fail(1, "", "no")
	s.awaitCounts(2, 1)
	form := url.Values{"value": {"ada@example.org"}}
	s.open("erase", form, "The erasure will be incomplete", `name="decision.1"`, `href="./messages/2"`, `href="./held/`, "1 held message in orders.hold")

	form.Set("confirm", "true")
	form.Set("decision.1", "also")
	form.Set("decision.2", "keep")
	s.open("erase", form, "The erasure is incomplete", "Erased 1 message", "stays, because it is somebody else's", "stays undecided")
	s.open("api/v1/messages/1", nil, `"status":404`)
	s.open("api/v1/messages/2", nil, "ada@example.org.1.pdf")
	s.open("audit", nil, "confirmed as somebody else's: 2")
}

func TestThePageOfAnErasureSaysThatNoMessageHasTheField(t *testing.T) {
	s := newReplaySite(t)
	s.fail(1, broker.ReasonExhausted, "no")
	s.await("api/v1/messages", `"number":1`)
	s.await("api/v1/status", `"replays_held":true`)
	form := url.Values{"value": {"0"}, "field": {"body.order_id"}}
	s.open("erase", form, "The erasure will be incomplete", "No message has the field body.order_id", `name="accept_missing_field"`)
	form.Set("confirm", "true")
	s.open("api/v1/erase", form, `"complete":false`, `"missing_field":"body.order_id"`)
	form.Set("accept_missing_field", "true")
	s.open("api/v1/erase", form, `"complete":true`, `"missing_field":"body.order_id"`)
}
