package console

import (
	"crypto/rand"
	"crypto/rsa"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path"
	"strings"
	"testing"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/coreos/go-oidc/v3/oidc/oidctest"
	"go.yaml.in/yaml/v3"
)

// mockProvider answers in memory, so it can have the issuer of a real provider.
type mockProvider struct {
	key                     *rsa.PrivateKey
	issuer, token, userinfo string
}

func (p mockProvider) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	w.Header().Set("Content-Type", "application/json")
	switch path.Base(r.URL.Path) {
	case "openid-configuration":
		fmt.Fprintf(w, `{"issuer":%q,"token_endpoint":"http://localhost/token","jwks_uri":"http://localhost/keys","userinfo_endpoint":"http://localhost/userinfo"}`, p.issuer)
	case "token":
		text := fmt.Sprintf(`{"iss":%q,"aud":"c","sub":"1","nonce":%q,"exp":%d,%s}`, p.issuer, digest("nonce"), time.Now().Add(time.Hour).Unix(), p.token)
		fmt.Fprintf(w, `{"access_token":"t0ken","id_token":%q}`, oidctest.SignIDToken(p.key, "k", oidc.RS256, text))
	case "userinfo":
		fmt.Fprintf(w, "{%s}", p.userinfo)
	default:
		(&oidctest.Server{PublicKeys: []oidctest.PublicKey{{PublicKey: p.key.Public(), KeyID: "k", Algorithm: oidc.RS256}}}).ServeHTTP(w, r)
	}
	return w.Result(), nil
}

func readRecipe(t *testing.T, provider string) Access {
	t.Helper()
	page, err := os.ReadFile("../docs/run/access.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "## "+provider)
	var file map[string]struct {
		OIDC   claims
		Grants []claims
	}
	if err := yaml.Unmarshal([]byte(strings.TrimPrefix(strings.Split(section, "```")[1], "yaml")), &file); err != nil {
		t.Fatal(err)
	}
	o := file["console"].OIDC
	a := Access{OIDC: &OIDC{Issuer: o.text("issuer"), ClientID: "c", UserClaim: o.text("user_claim"), GroupsClaim: o.text("groups_claim")}}
	for _, g := range file["console"].Grants {
		role, _ := ParseRole(g.text("role"))
		a.Grants = append(a.Grants, Grant{g.list("users"), g.list("groups"), Permission{Role: role}})
	}
	return a
}

func TestSignInRecipes(t *testing.T) {
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { providerClient.Transport = nil })
	const email, verified, same, refused = `"email":"ben@Example.com"`, `,"email_verified":true`, `"sub":"1",`, "does not say"
	for _, c := range []struct{ provider, token, userinfo, want string }{
		{"Entra", email + `,"xms_edov":true,"roles":["oncall"]`, "", "operator []"},
		{"Entra", email + `,"xms_edov":false`, same + email, refused},
		{"Entra", email, same + email, refused},
		{"Okta", email + verified + `,"_claim_names":{"groups":"src1"},"_claim_sources":{"src1":{"endpoint":"http://localhost/groups"}}`, "", "too many groups"},
		{"Okta", email, same + email + verified + `,"groups":["oncall"]`, "operator []"},
		{"Okta", email, `"sub":"2",` + email + verified, "another person"},
		{"Okta", email, same + `"email":"ben@example.org"` + verified, refused},
		{"Okta", `"email_verified":true`, same + email, refused},
		{"Okta", email + `,"email_verified":false`, same + email + verified, refused},
		{"Google", email + verified + `,"hd":"example.com"`, "", "reader []"},
		{"Google", email + verified, "", "no role [a private"},
		{"Google", `"email":"ben@notexample.com","hd":"notexample.com"` + verified, "", "no role []"},
		{"Keycloak", email + verified + `,"realm_access":{"roles":["oncall"]}`, "", "operator []"},
		{"Keycloak", email + verified, same + `"realm_access":{"roles":["oncall"]}`, "operator []"},
		{"Keycloak", email + verified, same + email, "reader [no grant for a group"},
	} {
		for _, slash := range []string{"", "/"} {
			a := &authenticator{Access: readRecipe(t, c.provider)}
			a.Grants = append(a.Grants, Grant{Users: []string{"*@example.com"}, Permission: Permission{Role: Reader}}) // shows whose domain is verified
			providerClient.Transport = mockProvider{key, a.OIDC.Issuer, c.token, c.userinfo}
			a.OIDC.Issuer += slash
			s, err := a.exchangeCode(t.Context(), url.Values{}, "")
			if got := fmt.Sprint(a.principalByGrants(s.Name, s.Domain, viaOIDC, s.Groups).Role(), s.warnings, err); !strings.Contains(got, c.want) {
				t.Errorf("%+v: %s", c, got)
			}
		}
	}
}

func FuzzClaims(f *testing.F) {
	f.Add(`{"a.b":{"c":"ben@example.com"},"email":"ben@example.com"}`, "a.b.c")
	f.Fuzz(func(t *testing.T, text, name string) {
		var c claims
		if json.Unmarshal([]byte(text), &c) != nil || c["email_verified"] != nil || c["xms_edov"] != nil {
			return
		}
		a := Access{OIDC: &OIDC{UserClaim: name, GroupsClaim: name}}
		if s, _ := a.identify(c, func() (claims, error) { return c, nil }); s.Domain != "" {
			t.Errorf("an unverified address has the domain %q", s.Domain)
		}
	})
}
