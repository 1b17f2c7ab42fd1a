package console

import (
	"net/http"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
)

func TestEraseByFieldLeavesOtherUsesOfTheValue(t *testing.T) {
	t.Parallel()
	w := newTestEnv(t, envConfig{access: team, policy: failures.Policy{Hide: failures.Hiding{Fields: []string{"customer"}}}})
	w.put(parked("payroll", "customer 42 is blocked", `{"customer":{"id":42}}`), parked("payroll", "no", `{"Customer":[{"id":7},{"id":"42"}]}`),
		parked("payroll", "shelf 42 is empty", `{"customer":{"id":420},"shelf":42}`), parked("payroll", "no", `{"customer":{"id":"7, 42"}}`))
	ada := w.as("ada")
	ada.want(http.StatusOK, `POST api/v1/plans {"kind":"discard","number":1,"why":"42 has left"}`)
	ada.want(http.StatusOK, `POST api/v1/plans {"kind":"discard","number":3,"why":"ticket 42"}`)
	ada.want(http.StatusOK, `POST api/v1/erase {"field":"body.customer.id","value":42}`, `"messages":[1,2]`, `"cancelled":[1]`)
	ada.want(http.StatusOK, `POST api/v1/erase {"field":"header.Tenant","value":"acme"}`, `"messages":[1,2,3,4]`)
	ada.want(http.StatusOK, `POST api/v1/erase {"field":"body.customer.id","value":"*"}`, `"messages":null`)
	ada.want(http.StatusBadRequest, `POST api/v1/erase {"field":"body.customer.id","value":" "}`)

	b := w.signIn("ada")
	b.click("Erase data")
	b.fill("field", "body.customer.id")
	b.submit("value", "42")
	b.awaitText("This erases 2 messages")
	b.screenshot("erase")
	b.checkAccessibility()
	b.click("Erase for good")
	b.awaitText("Erased 2 messages")
	ada.want(http.StatusOK, "GET api/v1/audit", "*** has left", "!42 has left", "ticket 42")
	ada.want(http.StatusOK, "GET api/v1/plans/1", "*** has left", "!42 has left")
	ada.want(http.StatusOK, "GET api/v1/failures/"+broker.Fingerprint("customer 42 is blocked"), `"(hidden)":1`, `!"42"`) // the group never had the value
	ada.want(http.StatusOK, "GET api/v1/failures/"+broker.Fingerprint("shelf 42 is empty"), `"42":1`)
}
