package console

import (
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/envelope"
	"github.com/holdfast-mq/holdfast/internal/operations/csvlist"
	"github.com/holdfast-mq/holdfast/store"
)

func TestADownloadThatBreaksOffFailsAndSaysSo(t *testing.T) {
	t.Parallel()
	c := &console{}
	c.Logger = slog.New(slog.DiscardHandler)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_ = streamCSV(&requestContext{console: c, w: w, r: r, ctx: r.Context()}, "list.csv", func(w *csvlist.Writer) error {
			w.Header("number")
			_ = w.Row(1)
			return store.ErrUnreachable
		})()
	}))
	defer server.Close()
	response, err := server.Client().Get(server.URL)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err == nil || !strings.Contains(string(text), "1\r\n\"INCOMPLETE: the download broke off") {
		t.Errorf("got %q, %v", text, err)
	}
}

// The tests of all routes search for texts, and these routes answer in base64.
func TestTheRoutesOfTheCommandKeepToTheTeamAndHideValues(t *testing.T) {
	t.Parallel()
	s := newTeamSite(t)
	intake, err := s.store.Intake(s.Context(), "north", "tasks.parked")
	s.must(err)
	s.must(intake.Keep(s.Context(), []*broker.Stored{{
		Queue: "tasks.parked", Message: &broker.Message{Body: fmt.Appendf(nil, `{"iban":%q}`, iban)},
		Native: map[string]string{"headers": iban}, CaptureErr: fmt.Errorf("no attempt: %s", iban),
	}}))
	s.must(s.store.CatchUp(s.Context()))
	decoded := func(method, path string, form url.Values) (text string) {
		for line := range strings.Lines(s.ask("lynx admin", method, apiPrefix+path, form).Body.String()) {
			var m envelope.Transfer
			s.must(json.Unmarshal([]byte(line), &m))
			text += string(m.Envelope) + string(m.Body)
		}
		return text
	}
	if text := decoded(http.MethodGet, "drained", url.Values{"broker": {"north"}, "queue": {"tasks.parked"}}); !strings.Contains(text, "no attempt") || strings.Contains(text, iban) {
		t.Errorf("its own queue is %q", text)
	}
	for _, team := range s.teams {
		var edit actionResult
		made := s.ask("root", http.MethodPost, fmt.Sprint(apiPrefix, "messages/", team.message, "/plan"), url.Values{"why": {"x"}, "set": {"a=b"}})
		s.must(json.Unmarshal(made.Body.Bytes(), &edit))
		for what, text := range map[string]string{
			"queue":    decoded(http.MethodGet, "drained", url.Values{"broker": {team.broker}, "queue": {team.queue + ".parked"}}),
			"original": decoded(http.MethodPost, fmt.Sprint("messages/", team.message, "/original"), url.Values{"why": {"x"}}),
			"edit":     decoded(http.MethodGet, fmt.Sprint("plans/", edit.Plan, "/body"), nil),
		} {
			if strings.Contains(text, team.name) != (team.name == "lynx") || what != "original" && strings.Contains(text, iban) {
				t.Errorf("to lynx, the %s of %s is %.200q", what, team.name, text)
			}
		}
	}
}
