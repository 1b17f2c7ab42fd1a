//go:build slow

package console

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/testenv/policytest"
)

const vagueError = "HTTP 500: the order could not be processed"

var vagueGroup = "failures/" + broker.Fingerprint(vagueError)

func vagueOrder(n int, currency string) *broker.Stored {
	const body = `{"order_id":"ORD-%d","currency":%q,"channel":"web","total":%d,"customer":{"id":%d,"email":"c%[4]d@example.com"}}`
	return parked("payroll", vagueError, fmt.Sprintf(body, 1000+n, currency, 90+n*37%400, 40+n%9))
}

// newVagueIncident has two bugs behind one error text.
func newVagueIncident(t *testing.T) *testEnv {
	w := newTestEnv(t, envConfig{access: team, policy: failures.Policy{Hide: failures.Hiding{Fields: []string{"email"}}}})
	var all []*broker.Stored
	for n := range 24 {
		all = append(all, vagueOrder(n, map[bool]string{true: "EUR", false: "SEK"}[n%6 == 3]))
	}
	w.put(all...)
	return w
}

func TestMessagesWithOneErrorCanBeToldApart(t *testing.T) {
	t.Parallel()
	w := newVagueIncident(t)
	b := w.signIn("anna")
	_, err := chromedp.Call(b.ctx, emulation.SetTimezoneOverride, emulation.SetTimezoneOverrideParams{TimezoneID: "Asia/Tokyo"})
	must(t, err)
	b.open(vagueGroup)
	b.awaitText("All 24 have body.channel: web", "ORD-1023 SEK", "Times are in Asia/Tokyo")
	b.until(`((e) => parseInt(e.innerText) == (new Date(e.dateTime).getUTCHours() + 9) % 24)(document.querySelector(".msgs time"))`)
	b.screenshot("common-values")
	b.checkAccessibility()
	b.click("EUR")
	b.awaitText("All 4 have")
	b.open(vagueGroup)
	b.click("Columns")
	b.submit("columns", "header.Tenant, body.customer.email")
	b.awaitText("acme (hidden)")
	b.size(360, 740)
	b.checkFitsScreen()
	b.click("Split")
	b.click("[body.currency: SEK]")
	b.awaitText("All 20 have", "body.currency: SEK")
}

func TestColumnsAndSplitsRespectRolesAndHiding(t *testing.T) {
	t.Parallel()
	w := newVagueIncident(t)
	anna, rita, split := w.as("anna"), w.as("rita"), "POST api/v1/"+vagueGroup+"/split field="
	for _, page := range []string{vagueGroup, "api/v1/" + vagueGroup, "messages?columns=body,header.tenant,body.customer.email"} {
		anna.want(http.StatusOK, "GET "+page, "SEK", "acme", "!example.com")
		rita.want(http.StatusOK, "GET "+page, "!ORD-", "!acme", "!body.currency")
	}
	anna.want(http.StatusBadRequest, "GET messages?columns=currency", "body.PATH")
	anna.want(http.StatusBadRequest, split+"body.customer.email", "hidden")
	anna.want(http.StatusConflict, split+"body.order_id", "probably ids")
	anna.want(http.StatusOK, split+"body.currency")
	anna.want(http.StatusConflict, split+"header.tenant", "already split")
	w.put(vagueOrder(30, "SEK"), vagueOrder(31, "NOK"))
	anna.want(http.StatusOK, "GET ", "21 of 26 messages", "body.currency: NOK")
	rita.want(http.StatusOK, "GET api/v1/failures", "body.currency, value 3", "!SEK", "!NOK")
	anna.want(http.StatusOK, "GET plans/new?kind=replay&q=number:1", "[body.currency: SEK]")
	anna.want(http.StatusOK, `POST api/v1/plans {"kind":"replay","number":1,"why":"fixed"}`)
	for _, page := range []string{"plans/1", "messages/1"} {
		anna.want(http.StatusOK, "GET "+page, "[body.currency: SEK]")
		rita.want(http.StatusOK, "GET "+page, "[body.currency, value", "!: SEK")
	}

	must(t, policytest.Weaken(t.Context(), w.store, failures.Policy{Hide: failures.Hiding{Fields: []string{"currency"}}}, failures.Act{By: "the test"}))
	anna.want(http.StatusOK, "GET api/v1/failures", "!SEK")

	w.fail("orders.mail", 1, 201)
	anna.want(http.StatusOK, "GET failures/"+bankGroup, "All 200 in a sample of the newest have")
	anna.want(http.StatusOK, "GET messages/30/edit", `!name="retry_permitted"`) // only Celery and comq need it
}
