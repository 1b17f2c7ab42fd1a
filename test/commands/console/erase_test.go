//go:build servers

package console

import (
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/console"
	"github.com/holdfast-mq/holdfast/failures"
)

// An employee may be a customer too. Under another name, she could approve her own plan.
func TestEraseChangesNobodysNameOrRole(t *testing.T) {
	t.Parallel()
	p := newOIDCProvider(t)
	p.setClaims(map[string]any{"groups": []string{"oncall"}})
	admin := token("ada", console.Admin)
	admin.CountsAsPerson = true
	access := console.Access{
		Tokens: []console.Token{admin}, OIDC: &console.OIDC{Issuer: p.url, ClientID: "console", ClientSecret: "s"},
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
