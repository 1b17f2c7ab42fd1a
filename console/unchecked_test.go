package console

import (
	"bytes"
	"encoding/json"
	"html"
	"net/http"
	"net/http/httptest"
	"net/url"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/store/sqlite"
)

// tenantSite has two readable bodies and a broken one, which have failed with code=51.
type tenantSite struct {
	*testing.T
	http.Handler
}

func newTenantSite(t *testing.T, more ...string) tenantSite {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	db, err := sqlite.Open(t.Context(), sqlite.Config{Path: filepath.Join(t.TempDir(), "store.db")})
	must(err)
	t.Cleanup(db.Close)
	store := failures.New(db)
	must(store.Migrate(t.Context()))
	must(store.SetPolicy(t.Context(), hidePolicy, tester))
	intake, err := store.Intake(t.Context(), "main", "dead")
	must(err)
	for _, body := range append([]string{`{"tenant":"north"}`, `{"tenant":"south","iban":"` + iban + `"}`, `{"tenant":"nor`}, more...) {
		m := &broker.Message{Body: []byte(body), Headers: map[string]any{"x-exception-message": "declined: code=51"}}
		must(intake.Keep(t.Context(), []*broker.Stored{{Queue: "dead", Message: m}}))
	}
	must(store.CatchUp(t.Context()))
	h, err := Handler(Config{Store: store, Access: Access{Tokens: []Token{
		{Name: "admin", Secret: secretOf("admin"), Permission: Permission{Role: Admin}},
		{Name: "reader", Secret: secretOf("reader"), Permission: Permission{Role: Reader}},
	}}})
	must(err)
	return tenantSite{t, h}
}

func (s tenantSite) want(user, request, query string, parts ...string) string {
	s.Helper()
	method, path, _ := strings.Cut(request, " ")
	form := url.Values{"q": {query}}
	if strings.HasSuffix(path, "/plans") || strings.HasSuffix(path, "/new") {
		form.Set("kind", "discard")
		form.Set("why", "a test")
	}
	if strings.HasSuffix(path, "/export") {
		form.Set("without_hidden", "true")
	}
	if method == http.MethodGet && query != "" {
		path += "?" + form.Encode()
	}
	r := httptest.NewRequest(method, path, strings.NewReader(form.Encode()))
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	r.Header.Set("Authorization", "Bearer "+secretOf(user))
	out := httptest.NewRecorder()
	s.ServeHTTP(out, r)
	text := html.UnescapeString(out.Body.String())
	var compact bytes.Buffer
	if json.Compact(&compact, out.Body.Bytes()) == nil {
		text = compact.String()
	}
	for _, part := range parts {
		if !strings.Contains(text, part) {
			s.Errorf("%s lacks %s: %.1500s", request, part, text)
		}
	}
	return text
}

func TestUnchecked_messages_are_counted_on_pages_and_in_the_API(t *testing.T) {
	s := newTenantSite(t)
	const (
		selects  = "-body.tenant=north OR body.iban=x"
		warning  = "leaves out 1 message that it could not check: it is not valid JSON"
		counted  = `"unchecked":{"count":1,"cause":"it is not valid JSON"}`
		compared = `body.tenant is "south"; body.iban is hidden`
	)
	for _, path := range []string{"messages", "failures"} {
		s.want("admin", "GET /"+path, selects, warning)
		s.want("admin", "GET /api/v1/"+path, selects, counted)
	}
	s.want("admin", "POST /api/v1/export", selects, `{"type":"summary",`+counted)
	if text := s.want("admin", "POST /api/v1/export", ""); strings.Contains(text, "unchecked") {
		t.Errorf("a complete export has a warning: %s", text)
	}
	s.want("admin", "GET /plans/new", "body.tenant=* -body.note=*", "tenant is set and the body field note is missing or null")
	s.want("admin", "GET /plans/new", selects, warning, compared)
	s.want("admin", "POST /api/v1/plans", selects)
	s.want("admin", "GET /plans/1", "", warning, compared)
	if text := s.want("reader", "GET /api/v1/plans/1", "", counted, `"total":1`); strings.Contains(text, "south") {
		t.Errorf("a reader sees a value: %s", text)
	}
}

func TestUnchecked_bodies_get_one_warning(t *testing.T) {
	s := newTenantSite(t, "\x1f\x8b\x08")
	if text := s.want("admin", "GET /messages", "body.tenant=north", "leaves out 2 messages"); strings.Contains(text, "could not be decoded") {
		t.Errorf("a second warning has another count: %s", text)
	}
}

func TestPastedError_is_listed_but_never_discarded(t *testing.T) {
	s := newTenantSite(t)
	s.want("admin", "GET /messages", "code=51", "3 messages", "these are the errors with that text")
	s.want("admin", "GET /api/v1/messages", "code=51", `"number":2`, `"listed":true`, `"pinned":""`)
	s.want("admin", "GET /api/v1/messages", "code=5", `"messages":[]`)
	s.want("admin", "POST /api/v1/plans", "code=51", "no message matches")
}
