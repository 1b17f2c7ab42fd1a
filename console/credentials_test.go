package console

import (
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
)

var plantedCredential = regexp.MustCompile(`Zq7?(header|errorurl|named|quoted|bodyurl|headerurl)`)

// wholeRoutes give the original to programs, to the editor and to whoever asks with a reason.
var wholeRoutes = []string{
	"POST /export", "GET /drained", "POST /messages/{number}/original", "GET /messages/{number}/body", "POST /messages/{number}/reveal", "POST /messages/{number}/edit",
}

func (s *hidingSite) keepCredentials() {
	const text = "refused ORD-7712 for Zq7header: https://svc:Zq7errorurl@bank/pay, password=Zqnamed, Bearer Zq7quoted"
	var all []*broker.Stored
	for _, id := range []string{"c1", "c2"} { // two, so that the title shows the values that they share
		all = append(all, &broker.Stored{Queue: "dead", Message: &broker.Message{
			ID: id, Body: []byte(`{"hook":"https://svc:Zq7bodyurl@shop/done"}`), Origin: broker.Origin{Queue: "orders"},
			Headers: map[string]any{"Authorization": "Bearer Zq7header", "callback": "https://svc:Zq7headerurl@shop/done", "x-exception-message": text},
		}})
	}
	intake, err := s.store.Intake(s.Context(), "main", "dead")
	s.must(err)
	s.must(intake.Keep(s.Context(), all))
	s.must(s.store.CatchUp(s.Context()))
}

func TestNoRouteShowsACredential(t *testing.T) {
	t.Parallel()
	s := newHidingSite(t, failures.Policy{})
	s.keepCredentials()
	h, err := Handler(Config{Store: s.store, Access: Access{Tokens: []Token{{Name: "admin", Secret: secretOf("admin"), Permission: Permission{Role: Admin}}}}})
	s.must(err)
	arguments := map[string]string{"q": "refused", "why": "test", "kind": "replay", "columns": "body,body.hook,header.callback,header.x-exception-message"}
	wanted := map[string]string{
		"GET /failures": "refused", "GET /messages": "https://svc:xxxxx@shop/done", "GET /messages/{number}": "refused ORD-7712",
		"GET /messages/{number}/edit": "Zq7bodyurl", "POST /messages/{number}/reveal": "Zq7headerurl", "POST /export": "Zq7headerurl",
	}
	for _, r := range routes() {
		name := r.method + " /" + r.path
		form := url.Values{}
		for _, param := range r.params {
			if value := arguments[param]; value != "" {
				form.Set(param, value)
			}
		}
		var all strings.Builder
		for _, path := range s.paths(r) {
			if r.method == http.MethodPost && strings.Contains(r.path, "{number}") && !strings.Contains(path, fmt.Sprint("/", s.messages+1, "/")) {
				continue // the others have no credentials, and each request writes to the store
			}
			status, text := s.request(h, r.method, path, form)
			if status >= http.StatusInternalServerError {
				t.Errorf("%s answers %d", path, status)
			}
			all.WriteString(text)
		}
		leaks := plantedCredential.FindAllString(all.String(), -1)
		if name == "GET /messages/{number}/edit" { // its text area has the real body
			leaks = slices.DeleteFunc(leaks, func(leak string) bool { return leak == "Zq7bodyurl" })
		}
		if len(leaks) > 0 && !slices.Contains(wholeRoutes, name) || !strings.Contains(all.String(), wanted[name]) {
			t.Errorf("%s shows %v, and should show %q", name, leaks, wanted[name])
		}
	}
}
