package console

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/database/sqldb"
	"github.com/holdfast-mq/holdfast/store"
	"github.com/holdfast-mq/holdfast/store/sqlite"
)

var update = flag.Bool("update", false, "rewrite testdata/openapi.json")

// testTokens are the visitors who ask each route. Each has a token with its name.
var testTokens = []Token{
	{Name: "reader", Permission: Permission{Role: Reader}},
	{Name: "operator of some queues", Permission: Permission{Role: Operator, Queues: []string{"orders.*"}}},
	{Name: "operator", Permission: Permission{Role: Operator}},
	{Name: "admin of some queues", Permission: Permission{Role: Admin, Queues: []string{"orders.*"}}},
	{Name: "admin", Permission: Permission{Role: Admin}},
}

func secretOf(name string) string { return strings.Repeat("0", minTokenLength) + name }

func newConfig(t *testing.T, brokers ...Broker) Config {
	db, err := sqlite.Open(t.Context(), sqlite.Config{Path: filepath.Join(t.TempDir(), "store.db")})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(db.Close)
	c := Config{Store: failures.New(db), Brokers: brokers}
	if err := c.Store.Migrate(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, token := range testTokens {
		token.Secret = secretOf(token.Name)
		c.Access.Tokens = append(c.Access.Tokens, token)
	}
	return c
}

func newHandler(t *testing.T, brokers ...Broker) http.Handler {
	h, err := Handler(withServe(newConfig(t, brokers...)))
	if err != nil {
		t.Fatal(err)
	}
	return h
}

// disconnectingClient is a client that leaves as soon as a stream has begun.
type disconnectingClient struct {
	*httptest.ResponseRecorder
	leave func()
}

func (l disconnectingClient) Flush() { l.leave() }

func doRequest(h http.Handler, who, method, path string) *httptest.ResponseRecorder {
	ctx, leave := context.WithCancel(context.Background())
	defer leave()
	r, out := httptest.NewRequestWithContext(ctx, method, "/"+pathParamPattern.ReplaceAllString(path, "1234"), nil), httptest.NewRecorder()
	if who != "" {
		r.Header.Set("Authorization", "Bearer "+secretOf(who))
	}
	h.ServeHTTP(disconnectingClient{out, leave}, r)
	return out
}

// TestWhoMayUseWhichRoute asks each route as each visitor, and compares the answers with the table in the docs.
func TestWhoMayUseWhichRoute(t *testing.T) {
	t.Parallel()
	h := newHandler(t)
	page, err := os.ReadFile("../docs/reference/api.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range routes() {
		serves := map[[2]bool]string{{true, true}: "HTML, JSON", {false, true}: "JSON", {true, false}: "HTML"}[[2]bool{r.servesHTML, r.servesAPI}]
		row := fmt.Sprintf("| `%s /%s` | %s | %s | %s |", r.method, r.path, serves, r.summary, lowestRole(t, h, r))
		if !strings.Contains(string(page), row) {
			t.Errorf("the route does not behave as docs/reference/api.md says, or make reference is due: %s", row)
		}
	}
}

// roleOfAnswers names who gets in. The answers are those to a stranger, and then to each of testTokens.
var roleOfAnswers = map[string]string{
	"yes yes yes yes yes yes": "none",
	"no yes yes yes yes yes":  "reader",
	"no yes no yes no yes":    "reader of all queues",
	"no no yes yes yes yes":   "operator",
	"no no no yes no yes":     "operator of all queues",
	"no no no no yes yes":     "admin",
	"no no no no no yes":      "admin of all queues",
}

func lowestRole(t *testing.T, h http.Handler, r route) string {
	var answers []string
	for _, who := range append([]Token{{}}, testTokens...) {
		verdicts := map[string]bool{}
		for path, there := range map[string]bool{r.path: r.servesHTML, r.apiPath(): r.servesAPI} {
			if there {
				verdicts[accessCell(t, r, doRequest(h, who.Name, r.method, path))] = true
			}
		}
		for v := range verdicts { // if the page and the API disagree, no role fits
			answers = append(answers, v)
		}
	}
	role, known := roleOfAnswers[strings.Join(answers, " ")]
	if !known {
		t.Errorf("%s /%s admits %v, which fits no role", r.method, r.path, answers)
	}
	if role == "reader" && r.role == signedIn { // every token has a role, so no visitor shows the difference
		return "signed in"
	}
	return role
}

func accessCell(t *testing.T, r route, out *httptest.ResponseRecorder) string {
	if out.Code >= http.StatusInternalServerError || out.Header().Get("Content-Security-Policy") != contentSecurityPolicy {
		t.Errorf("%s /%s: status %d with %v", r.method, r.path, out.Code, out.Header())
	}
	if r.role != anyone && (out.Code == http.StatusUnauthorized || out.Code == http.StatusForbidden) {
		return "no"
	}
	return "yes"
}

func TestOnlyAKnownTokenLetsAProgramIn(t *testing.T) {
	t.Parallel()
	h := newHandler(t)
	for who, want := range map[string]int{
		"reader": http.StatusOK, "stranger": http.StatusUnauthorized,
		"reade": http.StatusUnauthorized, "readers": http.StatusUnauthorized, "Reader": http.StatusUnauthorized,
	} {
		if got := doRequest(h, who, http.MethodGet, "api/v1/permissions").Code; got != want {
			t.Errorf("the token of %q gets status %d, want %d", who, got, want)
		}
	}
}

func TestTheAPIDescribesItself(t *testing.T) {
	t.Parallel()
	text := doRequest(newHandler(t), "reader", http.MethodGet, "api/v1/openapi.json").Body.Bytes()
	var document struct {
		Paths      map[string]map[string]struct{ Summary string }
		Components struct{ Schemas map[string]any }
	}
	if err := json.Unmarshal(text, &document); err != nil {
		t.Fatalf("%v: %.200s", err, text)
	}
	for _, r := range routes() {
		if !r.servesAPI {
			continue
		}
		if got := document.Paths["/"+strings.TrimPrefix(r.apiPath(), apiPrefix)][strings.ToLower(r.method)].Summary; got != r.summary {
			t.Errorf("%s /%s is described as %q", r.method, r.path, got)
		}
		for _, name := range r.params {
			if parameterSpecs[name].description == "" {
				t.Errorf("the parameter %s is not explained", name)
			}
		}
	}
	for _, name := range regexp.MustCompile(`#/components/schemas/([^"]*)`).FindAllSubmatch(text, -1) {
		if document.Components.Schemas[string(name[1])] == nil || !regexp.MustCompile(`^[\w.-]+$`).Match(name[1]) {
			t.Errorf("there is no valid schema %s", name[1])
		}
	}
}

func TestInvalidAccessIsRejected(t *testing.T) {
	t.Parallel()
	reader := Permission{Role: Reader}
	all, long := []Grant{{Users: []string{"*"}, Permission: reader}}, secretOf("s3cret")
	for says, a := range map[string]Access{
		"at least 24":        {Tokens: []Token{{Name: "a", Secret: "s3cret", Permission: reader}}},
		"secret of its own":  {Tokens: []Token{{Name: "a", Secret: long, Permission: reader}, {Name: "b", Secret: long, Permission: reader}}},
		"name of its own":    {Tokens: []Token{{Name: "Holdfast", Secret: long, Permission: reader}}},
		"needs a role":       {Tokens: []Token{{Name: "a", Secret: long, Permission: Permission{}}}},
		"configure one":      {Grants: all},
		"add a grant":        {Proxy: &Proxy{From: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}, UserHeader: "U"}},
		"at every address":   {Grants: all, Proxy: &Proxy{From: []netip.Prefix{netip.MustParsePrefix("0.0.0.0/0")}, UserHeader: "U"}},
		"an https URL":       {Grants: all, PublicURL: "https://a", OIDC: &OIDC{Issuer: "http://login.example", ClientID: "c"}},
		"send people back":   {Grants: all, OIDC: &OIDC{Issuer: "https://login.example", ClientID: "c"}},
		"public URL needs":   {PublicURL: "https://a"},
		"must look like htt": {PublicURL: "https://user:s3cret@a"},
	} {
		if err := a.Check(); err == nil || !strings.Contains(err.Error(), says) || strings.Contains(err.Error(), "s3cret") {
			t.Errorf("want %q, got %v", says, err)
		}
	}
}

// countingDB counts the transactions on a database.
type countingDB struct {
	sqldb.DB
	reads atomic.Int64
}

func (c *countingDB) FailureTables() sqldb.DB { return c }

func (c *countingDB) Read(context.Context, string, func(sqldb.Tx) error) error {
	c.reads.Add(1)
	return store.ErrUnreachable
}

func TestOpenPagesShareOneQuery(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db := &countingDB{}
		h, err := Handler(Config{Access: allLocalUsers, Store: failures.New(db)})
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		var pages sync.WaitGroup
		for range 20 {
			r := httptest.NewRequestWithContext(ctx, http.MethodGet, "http://localhost/events", nil)
			r.RemoteAddr = "127.0.0.1:1"
			pages.Go(func() { h.ServeHTTP(httptest.NewRecorder(), r) })
			<-time.After(70 * time.Millisecond)
		}
		if pages.Wait(); db.reads.Load() < 25 || db.reads.Load() > 31 {
			t.Errorf("%d queries in a minute", db.reads.Load())
		}
	})
}

// Each byte of a JSON list costs sixty to read. So a few large requests could use up the memory of a serve.
func TestUnprivilegedRequestsUseLittleMemory(t *testing.T) {
	t.Parallel()
	h, list := newHandler(t), `{"token":[`+strings.Repeat("1,", 100_000)+`1]}`
	for _, path := range []string{"/sign-in", "/sign-out", "/nowhere", "/plans"} {
		body, out := strings.NewReader(list), httptest.NewRecorder()
		r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, path, body)
		r.Header.Set("Authorization", "Bearer "+secretOf("reader"))
		if h.ServeHTTP(out, r); len(list)-body.Len() > 20<<10 {
			t.Errorf("%s has read %d bytes", path, len(list)-body.Len())
		}
	}
	if out := doRequest(h, "", http.MethodGet, "messages?q="+strings.Repeat("'", 100_000)); out.Code != http.StatusUnauthorized || out.Body.Len() > 20<<10 {
		t.Errorf("status %d, and a page of %d bytes", out.Code, out.Body.Len())
	}
}
