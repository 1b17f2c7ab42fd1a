package console

import (
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/failures"
)

// newApprovalSite has plan 1, which the token robot has made and nobody has started. People sign in through a proxy.
func newApprovalSite(t *testing.T) (s *tokenSite, approve string) {
	s = newTokenSite(t)
	for _, name := range []string{"robot", "ben's"} {
		s.access.Tokens = append(s.access.Tokens, Token{Name: name, Secret: secretOf(name), Permission: Permission{Role: Admin}})
	}
	messages := &teamSite{T: t, store: s.store}
	messages.must(s.store.SetPolicy(t.Context(), failures.Policy{Approval: true}, tester))
	messages.keep(&siteTeam{name: "shop", broker: "main", queue: "orders"}, sharedError)
	s.ask(secretOf("robot"), "POST /plans?kind=replay&number=1&why=fixed", http.StatusOK, nil)
	return s, "POST /plans/1/approve?hash=" + s.firstPlan().Hash
}

func (s *tokenSite) firstPlan() failures.Plan {
	s.t.Helper()
	p, err := s.store.Plans.Get(s.t.Context(), 1)
	if err != nil {
		s.t.Fatal(err)
	}
	return p
}

func (s *tokenSite) wantPlan(stage failures.Stage, approver string) {
	s.t.Helper()
	if p := s.firstPlan(); p.Approver != approver || p.Stage != stage {
		s.t.Errorf("the plan is %s, and approved by %q", p.Stage, p.Approver)
	}
}

func TestATokenOfTheFile_neither_asks_nor_approves_where_people_sign_in(t *testing.T) {
	s, approve := newApprovalSite(t)
	tokens := []string{secretOf("ben's"), s.create(secretOf("ben's"))} // the second is a personal token, made with the first
	for _, token := range tokens {
		for _, way := range []string{"start", "after-release", "keep-trying"} {
			s.ask(token, "POST /plans/1/"+way, http.StatusConflict, nil)
		}
	}
	s.wantPlan(failures.Ready, "")

	s.ask("anna/oncall", "POST /plans/1/start", http.StatusOK, nil) // a token has her name too
	for _, token := range tokens {
		s.ask(token, approve, http.StatusConflict, nil)
	}
	s.wantPlan(failures.Asked, "")

	s.ask(s.create("ben/oncall"), approve, http.StatusOK, nil)
	s.wantPlan(failures.Trying, "ben")
	s.ask(tokens[0], "POST /plans/1/pause", http.StatusOK, nil)
	s.ask(tokens[0], "POST /plans/1/start", http.StatusOK, nil) // it needs no new approval
}

func TestATokenOfTheFile_is_a_person_if_the_file_allows_it_or_has_only_tokens(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*Access){
		"allowed":     func(a *Access) { a.Tokens[1].CountsAsPerson, a.Tokens[2].CountsAsPerson = true, true },
		"only_tokens": func(a *Access) { a.Proxy, a.Grants = nil, nil },
	} {
		t.Run(name, func(t *testing.T) {
			s, approve := newApprovalSite(t)
			change(&s.access)
			s.ask(secretOf("robot"), "POST /plans/1/start", http.StatusOK, nil)
			s.ask(secretOf("ben's"), approve, http.StatusOK, nil)
			s.wantPlan(failures.Trying, "ben's")
		})
	}
}

func TestAPlansPage_offers_a_token_of_the_file_no_button_that_it_may_not_use(t *testing.T) {
	s, _ := newApprovalSite(t)
	enabled := regexp.MustCompile(`<button[^>]*/(start|approve|after-release|keep-trying)"[^>]*>`)
	check := func(countsAsPerson bool) {
		t.Helper()
		s.access.Tokens[2].CountsAsPerson = countsAsPerson
		h, err := Handler(Config{Store: s.store, Access: s.access})
		if err != nil {
			t.Fatal(err)
		}
		r, out := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/plans/1", nil), httptest.NewRecorder()
		r.Header.Set("Authorization", "Bearer "+secretOf("ben's"))
		h.ServeHTTP(out, r)
		page := out.Body.String()
		if enabled.MatchString(page) != countsAsPerson || strings.Contains(page, "Sign in as yourself") == countsAsPerson {
			t.Errorf("counts as a person: %v, status %d, buttons %q", countsAsPerson, out.Code, enabled.FindAllString(page, -1))
		}
	}
	check(false)
	check(true)
	s.ask("anna/oncall", "POST /plans/1/start", http.StatusOK, nil)
	check(false)
	check(true)
}
