package console

import (
	"context"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/triage"
)

func hasEndedOrStopped(p failures.Plan) bool { return p.Stage.Final() || p.Stage == failures.Stopped }

// runPlan makes the first plan with a request to path, and starts it.
func (s *replaySite) runPlan(path string, form url.Values) failures.Plan {
	s.Helper()
	form.Set("why", "x")
	form.Set("no_trial", "true")
	s.open("api/v1/"+path, form, `"plan":1`)
	s.open("api/v1/plans/1/start", url.Values{}, `"plan":1`)
	return s.awaitPlan(1, "the plan ends", hasEndedOrStopped)
}

func (s *replaySite) bodies(queue string) (all []string) {
	for _, m := range s.broker.Messages(queue) {
		all = append(all, string(m.Message.Body))
	}
	return all
}

func TestAnEditOnACopySavesTheOriginals(t *testing.T) {
	for path, c := range map[string]struct {
		form url.Values
		want string
	}{
		"plans":           {url.Values{"kind": {"replay"}, "q": {"queue:orders"}, "change": {"set body.order:=9"}}, `[{"order":0} {"order":1}]`},
		"messages/1/plan": {url.Values{"body": {`{"order":9}`}}, `[{"order":1} {"order":0}]`},
	} {
		t.Run(path, func(t *testing.T) {
			s := newCopySite(t)
			s.fail(2, broker.ReasonExhausted, "no rate")
			s.startCopy(s.broker, nil)
			p := s.runPlan(path, c.form)
			if len(p.Backups) != 1 || s.bodies("orders")[0] != `{"order":9}` {
				t.Fatalf("sent %s: %+v", s.bodies("orders"), p)
			}
			s.open("plans/1", nil, "holdfast import", filepath.Base(p.Backups[0]))
			file, err := os.Open(p.Backups[0])
			s.must(err)
			defer func() { _ = file.Close() }()
			_, err = triage.Import(t.Context(), s.broker, file, triage.ImportOptions{})
			s.must(err)
			if got := fmt.Sprint(s.bodies("orders.parked")); got != c.want {
				t.Errorf("after the import, %s are parked", got)
			}
		})
	}
}

func TestOnlyAnEditOnACopyNeedsRoomForItsOriginals(t *testing.T) {
	for name, changes := range map[string][]string{"an edit": {"set body.order:=9"}, "a replay": nil} {
		t.Run(name, func(t *testing.T) {
			s := newCopySite(t)
			s.fail(1, broker.ReasonExhausted, "no rate")
			s.startCopy(s.broker, nil)
			s.must(os.RemoveAll(s.folder))
			s.must(os.WriteFile(s.folder, nil, 0o600))
			p := s.runPlan("plans", url.Values{"kind": {"replay"}, "q": {"queue:orders"}, "change": changes})
			parked, sent := len(s.bodies("orders.parked")), len(s.bodies("orders"))
			if parked != len(changes) || parked+sent != 1 || strings.Contains(p.Note, "cannot be saved") != (changes != nil) {
				t.Errorf("%d are parked, and %d sent: %+v", parked, sent, p)
			}
		})
	}
}

func TestANewCopyReusesNoNumber(t *testing.T) {
	s := newCopySite(t)
	s.fail(2, broker.ReasonExhausted, "no rate")
	s.startCopy(s.broker, nil)
	s.open("api/v1/messages/2", nil, "no rate")
	s.startCopy(s.broker, nil)
	s.open("api/v1/messages/2", nil, `"status":404`, "earlier copy")
	s.open("api/v1/messages?q=rate", nil, `"number":3`, `"number":4`)
	status, err := s.store.Status(t.Context())
	if err != nil || status.Books.Arrived != 2 || !status.Books.Balanced() {
		t.Errorf("%+v, %v", status.Books, err)
	}
	s.open("api/v1/plans", url.Values{"kind": {"discard"}, "number": {"2", "3"}, "why": {"x"}}, `"count":1`)
	s.open("api/v1/plans/1/start", url.Values{}, `"plan":1`)
	s.awaitPlan(1, "the plan ends", hasEndedOrStopped)
	if got := fmt.Sprint(s.bodies("orders.parked")); got != `[{"order":1}]` {
		t.Errorf("%s are left", got)
	}
}

func TestAReplayToAnUncheckedQueueNeedsATick(t *testing.T) {
	s := newCopySite(t)
	s.rules = func(context.Context, string) failures.QueueRules { return failures.QueueRules{Unknown: "no API"} }
	s.fail(1, broker.ReasonExhausted, "no rate")
	s.startCopy(s.broker, nil)
	p := s.runPlan("plans", url.Values{"kind": {"replay"}, "q": {"queue:orders"}})
	if p.Stage != failures.Stopped || !strings.Contains(p.Note, "unknown-limits") || len(s.bodies("orders")) > 0 {
		t.Fatalf("sent %s: %+v", s.bodies("orders"), p)
	}
	s.await("plans/1", `name="accept_risk" value="unknown-limits" required`)
	s.request("plans/1/start", url.Values{"accept_risk": {"unknown-limits"}})
	s.awaitPlan(1, "the plan is done", func(p failures.Plan) bool { return p.Stage == failures.Finished })
	if len(s.bodies("orders")) != 1 {
		t.Errorf("sent %s", s.bodies("orders"))
	}
}
