package console

import (
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/store/sqlite"
)

// tokenSite is a console behind a proxy, whose configuration a test can change.
type tokenSite struct {
	t      *testing.T
	store  *failures.Store
	access Access
}

func newTokenSite(t *testing.T) *tokenSite {
	t.Parallel()
	db, err := sqlite.Open(t.Context(), sqlite.Config{Path: filepath.Join(t.TempDir(), "store.db")})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(db.Close)
	s := &tokenSite{t: t, store: failures.New(db)}
	if err := s.store.Migrate(t.Context()); err != nil {
		t.Fatal(err)
	}
	s.access = Access{
		Proxy:  &Proxy{From: []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}, UserHeader: "User", GroupsHeader: "Groups"},
		Tokens: []Token{{Name: "anna", Secret: secretOf("file"), Permission: Permission{Role: Reader}}},
		Grants: []Grant{
			{Users: []string{"*"}, Permission: Permission{Role: Reader}},
			{Groups: []string{"oncall"}, Permission: Permission{Role: Operator}},
			{Users: []string{"root"}, Permission: Permission{Role: Admin}},
		},
	}
	return s
}

// ask sends a request with a token, or as "NAME/GROUPS" through the proxy.
func (s *tokenSite) ask(who, request string, status int, result any) {
	s.t.Helper()
	h, err := Handler(Config{Store: s.store, Access: s.access})
	if err != nil {
		s.t.Fatal(err)
	}
	method, path, _ := strings.Cut(request, " /")
	r, out := httptest.NewRequestWithContext(s.t.Context(), method, "/api/v1/"+path, nil), httptest.NewRecorder()
	if name, groups, person := strings.Cut(who, "/"); person {
		r.Header.Set("User", name)
		r.Header.Set("Groups", groups)
	} else {
		r.Header.Set("Authorization", "Bearer "+who)
	}
	if h.ServeHTTP(out, r); out.Code != status {
		s.t.Fatalf("%s: status %d, want %d: %s", request, out.Code, status, out.Body)
	}
	if err := json.Unmarshal(out.Body.Bytes(), result); result != nil && err != nil {
		s.t.Fatal(err)
	}
}

func (s *tokenSite) create(who string) string {
	s.t.Helper()
	var l tokenList
	s.ask(who, "POST /tokens?name=laptop", http.StatusOK, &l)
	return l.Secret
}

func (s *tokenSite) wantRole(secret string, want Role) {
	s.t.Helper()
	var page struct {
		You struct{ Permissions []struct{ Role string } }
	}
	s.ask(secret, "GET /permissions", http.StatusOK, &page)
	got := signedIn
	for _, p := range page.You.Permissions {
		role, _ := ParseRole(p.Role)
		got = max(got, role)
	}
	if got != want {
		s.t.Errorf("the token has the role %v, want %v", got, want)
	}
}

func TestAPersonalTokenNeverExceedsItsOwner(t *testing.T) {
	s := newTokenSite(t)
	first, others := s.create("anna/oncall"), s.create("ben/oncall")
	s.wantRole(first, Operator)

	s.ask("anna/", "GET /permissions", http.StatusOK, nil) // she has left the group
	s.wantRole(first, Reader)
	s.wantRole(others, Operator)

	s.access.Grants = s.access.Grants[2:]
	s.wantRole(others, signedIn)
	s.ask(others, "GET /status", http.StatusForbidden, nil)

	s.access.Proxy, s.access.Grants = nil, nil
	s.ask(others, "GET /permissions", http.StatusUnauthorized, nil)
}

func TestAPersonalTokenEndsWithTheTokenOfItsOwner(t *testing.T) {
	s := newTokenSite(t)
	secret := s.create(secretOf("file"))
	s.wantRole(secret, Reader)
	s.access.Tokens[0].Secret = secretOf("rotated")
	s.ask(secret, "GET /permissions", http.StatusUnauthorized, nil)
}

func TestAPersonalTokenFollowsTheSignInsOfItsOwner(t *testing.T) {
	s := newTokenSite(t)
	s.access.PublicURL, s.access.OIDC = "https://ops.example", &OIDC{Issuer: "https://login.example", ClientID: "c"}
	a := &authenticator{Access: s.access, memos: s.store.Memos}
	secret := personalTokenPrefix + randomID()
	token := personalToken{Owner: a.ownerRecord(a.principalByGrants("anna", "", viaOIDC, []string{"oncall"}), secret), Via: viaOIDC, SeenAt: time.Now()}
	if _, err := s.store.Memos.Add(t.Context(), failures.Memo{Kind: personalTokenKind, Key: digest(secret), Value: token.toJSON(), Until: time.Now().Add(time.Hour)}); err != nil {
		t.Fatal(err)
	}
	s.wantRole(secret, Operator)
	s.access.OIDC.UserClaim = "sub"
	thin, err := s.access.identify(claims{"sub": "anna"}, func() (claims, error) { return nil, errors.New("503") })
	if err := errors.Join(err, a.narrowTokens(t.Context(), thin, viaOIDC)); err != nil {
		t.Fatal(err)
	}
	s.wantRole(secret, Operator) // groups that could not be read are not lost
	if err := a.narrowTokens(t.Context(), session{Name: "Anna"}, viaOIDC); err != nil {
		t.Fatal(err)
	}
	s.wantRole(secret, Reader)
	s.access.OIDC.Issuer = "https://other.example"
	s.ask(secret, "GET /permissions", http.StatusUnauthorized, nil)
}

func TestAPersonalTokenIsStoredHashedAndExpires(t *testing.T) {
	s := newTokenSite(t)
	secret := s.create("anna/")
	memos, _ := s.store.Memos.List(t.Context(), personalTokenKind)
	events, _ := s.store.Audit(t.Context(), failures.AuditFilter{Actor: "anna"}, failures.Paging{})
	stored, _ := json.Marshal([]any{memos, events})
	if len(memos) != 1 || len(events.Items) != 1 || strings.Contains(string(stored), strings.TrimPrefix(secret, personalTokenPrefix)) {
		t.Fatalf("the store has %s", stored)
	}
	var l tokenList
	s.ask(secret, "GET /tokens", http.StatusOK, &l)
	if one := l.Tokens[0]; l.Secret != "" || !one.Current || one.ExpiresAt.Sub(one.CreatedAt).Round(time.Hour) != defaultTokenDays*24*time.Hour {
		t.Errorf("the list is %+v", l)
	}
	s.ask(l.Tokens[0].ID, "GET /tokens", http.StatusUnauthorized, nil)

	expired := memos[0]
	expired.Key, expired.Until = digest(secret+"old"), time.Now().Add(-time.Second)
	if _, err := s.store.Memos.Add(t.Context(), expired); err != nil {
		t.Fatal(err)
	}
	s.ask(secret+"old", "GET /tokens", http.StatusUnauthorized, nil)
}

func TestOnlyItsOwnerOrAnAdminRevokesAToken(t *testing.T) {
	s := newTokenSite(t)
	for _, revoker := range []string{"anna/", "root/"} {
		secret := s.create("anna/")
		revoke := "POST /tokens/revoke?id=" + digest(secret)
		for _, other := range []string{"ben/oncall", secretOf("file")} { // the second is called anna, too
			var l tokenList
			if s.ask(other, "GET /tokens", http.StatusOK, &l); len(l.Tokens) > 0 {
				t.Errorf("%s sees %v", other, l.Tokens)
			}
			s.ask(other, revoke, http.StatusNotFound, nil)
		}
		s.ask(revoker, revoke, http.StatusOK, nil)
		s.ask(secret, "GET /permissions", http.StatusUnauthorized, nil)
	}
}

func TestTokensAreLimited(t *testing.T) {
	s := newTokenSite(t)
	s.ask(s.create("anna/"), "POST /tokens?name=more", http.StatusForbidden, nil)
	for _, params := range []string{"days=1", "name=a&days=0", "name=a&days=91", "name=a&days=x"} {
		s.ask("anna/", "POST /tokens?"+params, http.StatusBadRequest, nil)
	}
	for range maxTokensOfPerson - 1 {
		s.create("anna/")
	}
	s.ask("anna/", "POST /tokens?name=more", http.StatusConflict, nil)
	s.create("ben/")
}

func TestAPersonalTokenRestsUntilItsOwnerSignsInAgain(t *testing.T) {
	s := newTokenSite(t)
	secret := s.create("anna/oncall")
	memo, _ := s.store.Memos.Get(t.Context(), personalTokenKind, digest(secret))
	token, _ := readPersonalToken(memo)
	token.SeenAt = time.Now().Add(-maxOwnerAbsence)
	memo.Value = token.toJSON()
	if err := s.store.Memos.Change(t.Context(), memo); err != nil {
		t.Fatal(err)
	}
	s.ask("ben/oncall", "GET /permissions", http.StatusOK, nil)
	s.ask(secret, "GET /permissions", http.StatusForbidden, nil)
	s.ask("anna/oncall", "GET /permissions", http.StatusOK, nil)
	s.wantRole(secret, Operator)
}
