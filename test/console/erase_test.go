package console

import (
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/console"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/testenv"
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
	// The field is hidden, so the reason was masked when it was typed.
	ada.want(http.StatusOK, "GET api/v1/audit", "(hidden) has left", "!42 has left", "ticket 42")
	ada.want(http.StatusOK, "GET api/v1/plans/1", "(hidden) has left", "!42 has left")
	ada.want(http.StatusOK, "GET api/v1/failures/"+broker.Fingerprint("customer 42 is blocked"), `"(hidden)":1`, `!"42"`) // the group never had the value
	ada.want(http.StatusOK, "GET api/v1/failures/"+broker.Fingerprint("shelf 42 is empty"), `"42":1`)

	b.click("Erase data")
	b.fill("field", "body.shelf")
	b.submit("value", "42")
	b.click("Erase for good")
	b.awaitText("Erased 1 message")
	ada.want(http.StatusOK, "GET api/v1/audit", "ticket ***", "!ticket 42")
	ada.want(http.StatusOK, "GET api/v1/plans/2", "ticket ***", "!ticket 42")
}

func TestEraseSaysThatAHeldMessageStays(t *testing.T) {
	t.Parallel()
	w := newTestEnv(t, envConfig{access: team})
	w.put(parked("payroll", "cannot text +4917055501", `{}`))
	w.broker.DeclareQueue("payroll.hold")
	w.broker.Bind(membroker.Exchange, "payroll.hold", "payroll.hold")
	held := parked("payroll", "no", `{"phone":"+4917055501"}`)
	must(t, w.broker.Publish(t.Context(), broker.Target{Exchange: membroker.Exchange, Key: "payroll.hold"}, held.Message))
	testenv.Eventually(t, patience, "serve reads holds", func() bool {
		status, err := w.store.Status(t.Context())
		return err == nil && status.ReplaysHeld
	})

	const stays = "1 held message in payroll.hold on main has the value"
	b := w.signIn("ada")
	b.click("Erase data")
	b.submit("value", "+4917055501")
	b.awaitText("The erasure will be incomplete", stays, "--id "+held.Capture.ID)
	b.screenshot("erase-incomplete")
	b.click("Erase for good")
	b.awaitText("The erasure is incomplete", "Erased 1 message", stays)
	w.as("ada").want(http.StatusOK, `POST api/v1/erase {"value":"+4917055501","confirm":true}`, `"erased":true`, `"complete":false`, `"count":1`)
	w.as("rita").want(http.StatusOK, "GET audit", "INCOMPLETE: "+stays, "!4917055501")
	b.checkAccessibility()
}

// An employee may be a customer too. Under another name, she could approve her own plan.
func TestEraseChangesNobodysNameOrRole(t *testing.T) {
	t.Parallel()
	p := newOIDCProvider(t)
	p.setClaims(map[string]any{"groups": []string{"oncall"}})
	access := console.Access{
		Tokens: team.Tokens, OIDC: &console.OIDC{Issuer: p.url, ClientID: "console", ClientSecret: "s"},
		Grants: []console.Grant{{Groups: []string{"oncall"}, Permission: console.Permission{Role: console.Operator}}},
	}
	w := newTestEnv(t, envConfig{access: access, policy: failures.Policy{Approval: true}})
	w.fail("payroll", 1, 1)
	edited := parked("payroll", "no", `{"to":"somebody else"}`)
	edited.Message.Headers[broker.HeaderEditedBy] = "eve@example.com"
	w.put(edited, parked("payroll", "no", `{"to":"eve@example.com"}`))

	nobody := client{TB: t, url: w.url}
	began := nobody.want(http.StatusSeeOther, "GET sign-in")
	back := client{TB: t}.want(http.StatusFound, "GET "+began.header.Get("Location")).header.Get("Location")
	signedIn := client{TB: t}.with("Cookie", cookieOf(t, began)).want(http.StatusSeeOther, "GET "+back)
	session := nobody.with("Cookie", regexp.MustCompile(`holdfast_session=\w+`).FindString(fmt.Sprint(signedIn.header["Set-Cookie"])))
	var created struct{ Secret string }
	must(t, json.Unmarshal([]byte(session.want(http.StatusOK, `POST api/v1/tokens {"name":"laptop"}`).body), &created))
	byToken := nobody.with("Authorization", "Bearer "+created.Secret)
	session.want(http.StatusOK, `POST api/v1/plans {"kind":"replay","number":1,"why":"fixed"}`)
	session.want(http.StatusOK, "POST api/v1/plans/1/start")

	ada := w.as("ada")
	ada.want(http.StatusOK, `POST api/v1/erase {"value":"eve@example.com","confirm":true}`, `"messages":[3]`, `"cancelled":null`, `"texts":0`)
	ada.want(http.StatusOK, `POST api/v1/erase {"value":"oncall","confirm":true}`, `"texts":0`)
	plan, err := w.store.Plans.Get(t.Context(), 1)
	must(t, err)
	approve := "POST api/v1/plans/1/approve hash=" + plan.Hash
	for _, eve := range []client{session, byToken} {
		eve.want(http.StatusOK, "GET permissions", "eve@example.com", "operator", "!***")
		if a := eve.do(approve); a.status == http.StatusOK {
			t.Errorf("she has approved her own plan: %s", a.body)
		}
	}
	session.want(http.StatusOK, "GET api/v1/tokens", "laptop")
	ada.want(http.StatusOK, "GET api/v1/plans/1", `"author":"eve@example.com"`, `"stage":"asked"`)
	ada.want(http.StatusOK, approve)
}
