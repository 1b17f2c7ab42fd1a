package console

import (
	"encoding/hex"
	"io/fs"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
)

// formsThatRunAgain are the only forms that run each time that they are sent.
var formsThatRunAgain = map[string]string{
	"messages/{number}/reveal": "it only reads, and each look must be logged",
	"messages/{number}/edit":   "it only reads, and each look must be logged",
	"held/{held}/reveal":       "it only reads, and each look must be logged",
	"export":                   "it only reads, and each download must be logged",
	"sign-in":                  "the browser keeps one of the sessions",
	"sign-out":                 "the session is gone either way",
}

var formKey = regexp.MustCompile(`name="once" value="(\w+)"`)

// postAs sends a form with a token of [testTokens].
func postAs(t *testing.T, h http.Handler, who, path string, form url.Values) *httptest.ResponseRecorder {
	r, out := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/"+path, strings.NewReader(form.Encode())), httptest.NewRecorder()
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	r.Header.Set("Authorization", "Bearer "+secretOf(who))
	h.ServeHTTP(out, r)
	return out
}

// It counts the calls of each route's handler, so a new route is covered without a form that is valid for it.
func TestEveryFormActsOnceIfItIsSentTwice(t *testing.T) {
	s := newReplaySite(t)
	access := Access{Tokens: []Token{{Name: "admin", Secret: secretOf("admin"), Permission: Permission{Role: Admin}}}}
	unused := maps.Clone(formsThatRunAgain)
	for _, r := range slices.Concat(routes(), temporaryCopyRoutes()) {
		if r.method != http.MethodPost || !r.servesHTML {
			continue
		}
		delete(unused, r.path)
		calls := 0
		r.run = func(*requestContext) (any, error) {
			calls++
			if formsThatRunAgain[r.path] != "" {
				return actionResult{}, nil
			}
			return reflect.Zero(r.result).Interface(), nil
		}
		h, err := handlerOf(Config{Store: s.store, Access: access}, []route{r})
		s.must(err)
		send := func(key string) string {
			out := postAs(t, h, "admin", pathParamPattern.ReplaceAllString(r.path, "1"), url.Values{"once": {key}, "confirm": {"true"}, "side_effects": {"true"}})
			if out.Code != http.StatusOK && out.Code != http.StatusSeeOther {
				t.Fatalf("POST /%s: status %d: %s", r.path, out.Code, out.Body)
			}
			return out.Header().Get("Location") + formKey.ReplaceAllString(out.Body.String(), "")
		}
		first, second := send("a"), send("a")
		if runsAgain := formsThatRunAgain[r.path] != ""; (calls == 2) != runsAgain || first != second {
			t.Errorf("POST /%s has run %d times, with the answers %q and %q", r.path, calls, first, second)
		}
		calls = 0
		if send("b"); calls != 1 {
			t.Errorf("POST /%s does not run with a new key", r.path)
		}
	}
	if len(unused) > 0 {
		t.Errorf("these are no routes: %v", unused)
	}
}

func TestEveryFormThatPostsGetsAKey(t *testing.T) {
	t.Parallel()
	posts := regexp.MustCompile(`(?i)method\s*=\s*["']?(post|\{\{)`) // also a button's formmethod, which would get no key
	forms := 0
	err := fs.WalkDir(files, "pages", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		text, err := files.ReadFile(path)
		want := len(posts.FindAll(text, -1))
		if got := len(formKey.FindAllString(withFormKeys(string(text)), -1)); got != want {
			t.Errorf("%s posts in %d places, and gets %d keys", path, want, got)
		}
		forms += want
		return err
	})
	if err != nil || forms == 0 {
		t.Errorf("%d forms: %v", forms, err)
	}
}

// formOf opens a page, and returns these values with the page's key.
func (s *replaySite) formOf(path string, pairs ...string) url.Values {
	s.Helper()
	form := url.Values{"once": {formKey.FindStringSubmatch(s.open(path, nil, `name="once"`))[1]}}
	for pair := range slices.Chunk(pairs, 2) {
		form.Set(pair[0], pair[1])
	}
	return form
}

func (s *replaySite) send(path string, form url.Values) (next string) {
	s.Helper()
	answer := s.request(path, form)
	if answer.Code != http.StatusSeeOther {
		s.Errorf("%s: status %d: %s", path, answer.Code, answer.Body)
	}
	return strings.TrimLeft(answer.Header().Get("Location"), "./")
}

func TestADoubleClickInTheEditorMakesOnePlan(t *testing.T) {
	s := newReplaySite(t)
	s.fail(1, broker.ReasonExhausted, "no rate")
	s.awaitCounts(1, 0)
	s.await("messages", `href="./messages/1"`)
	form := s.formOf("messages/1/edit", "body", `{"order":7}`, "why", "fixed")
	var clicks sync.WaitGroup
	for range 2 {
		clicks.Go(func() {
			if next := s.send("messages/1/plan", form); next != "plans/1" {
				t.Errorf("a click leads to %q", next)
			}
		})
	}
	clicks.Wait()
	s.expectPlans(1)
}

func TestAFormThatBackBringsActsAgainAfterAnotherAction(t *testing.T) {
	s := newReplaySite(t)
	s.fail(1, broker.ReasonExhausted, "no rate")
	s.awaitCounts(1, 0)
	s.await("messages", `href="./messages/1"`)
	form := s.formOf("plans/new?kind=discard&q=queue:orders", "kind", "discard", "q", "queue:orders", "why", "tests")
	s.send("plans", form)
	s.send("plans/1/cancel", s.formOf("plans/1"))
	for range 2 {
		if next := s.send("plans", form); next != "plans/2" {
			t.Errorf("the form leads to %q", next)
		}
	}
}

func TestReloadingANewTokenShowsTheSameOneWhichTheStoreCannotRead(t *testing.T) {
	s := newReplaySite(t)
	h, err := Handler(Config{Store: s.store, Access: Access{Tokens: []Token{{Name: "anna", Secret: secretOf("anna"), Permission: Permission{Role: Reader}}}}})
	s.must(err)
	key := formKey.FindStringSubmatch(doRequest(h, "anna", http.MethodGet, "tokens").Body.String())[1]
	create := func() string {
		page := postAs(t, h, "anna", "tokens", url.Values{"once": {key}, "name": {"laptop"}}).Body.String()
		return regexp.MustCompile(personalTokenPrefix + `\w+`).FindString(page)
	}
	secret, again := create(), create()
	tokens, err := s.store.Memos.List(t.Context(), personalTokenKind)
	if err != nil || secret == "" || again != secret || len(tokens) != 1 {
		t.Fatalf("got %q and %q, and %d tokens (%v)", secret, again, len(tokens), err)
	}
	answers, err := s.store.Memos.List(t.Context(), idempotencyKind)
	if err != nil || len(answers) != 1 {
		t.Fatalf("%d answers are stored (%v)", len(answers), err)
	}
	for _, text := range []string{secret, key, hex.EncodeToString([]byte(secret))} {
		if strings.Contains(answers[0].Key+answers[0].Value, text) {
			t.Errorf("the store has %s", text)
		}
	}
}

func TestARateMayHaveADecimalComma(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]float64{"2,5": 2.5, "0,25": 0.25, "2.5": 2.5, "1,000": 0, "1,2,3": 0} {
		p := params{form: url.Values{"rate": {text}}, pathValue: func(string) string { return "" }}
		if got := p.rate(); got != want || (p.err != nil) != (want == 0) {
			t.Errorf("%s is read as %v (%v)", text, got, p.err)
		}
	}
}
