package console

import (
	"fmt"
	"html"
	"io/fs"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/testenv"
)

const taxError = `Traceback (most recent call last):
  File "/usr/lib/python3/site-packages/fastapi/routing.py", line 300, in app
    await run()
  File "shop/tax.py", line 17, in with_tax
    raise TaxError(order)
TaxError: no rate`

// pageFor waits until the queue's page has the error, and returns its text.
func (s *replaySite) pageFor(role Role) (text string) {
	h, err := Handler(withServe(Config{
		Store: s.store, Brokers: []Broker{{Name: "main", Driver: s.broker, Queues: []string{"orders"}}},
		Access: Access{Tokens: []Token{{Name: "person", Secret: secretOf("person"), Permission: Permission{Role: role}}}},
	}))
	s.must(err)
	testenv.Eventually(s, time.Minute, "the page has a card", func() bool {
		page := doRequest(h, "person", http.MethodGet, ordersPage).Body.String()
		text = html.UnescapeString(markup.ReplaceAllString(page, " "))
		return strings.Contains(text, "with_tax")
	})
	return text
}

func TestACardHasTheFramesAndShowsTheBodyByRoleAndMask(t *testing.T) {
	for name, reason := range map[string]broker.Reason{"parked": broker.ReasonExhausted, "held": ""} {
		t.Run(name, func(t *testing.T) {
			s := newReplaySite(t)
			s.must(s.store.SetPolicy(t.Context(), hidePolicy, tester))
			s.body = `{"order":%d,"country":"Liechtenstein","iban":"` + iban + `"}`
			s.fail(3, reason, taxError)
			if reason == "" {
				s.awaitCounts(0, 3)
			} else {
				s.awaitCounts(3, 0)
			}
			operator := s.pageFor(Operator)
			for _, want := range []string{"3 messages failed", "shop/tax.py:17", `"country": "Liechtenstein"`, "All have body.country: Liechtenstein", "Replay 3…"} {
				if !strings.Contains(operator, want) {
					t.Errorf("an operator does not see %q: %s", want, operator)
				}
			}
			if strings.Contains(operator, iban) || strings.Contains(operator, "fastapi") {
				t.Errorf("an operator sees a hidden value, or a library's frame: %s", operator)
			}
			if reader := s.pageFor(Reader); strings.Contains(reader, "Liechtenstein") || strings.Contains(reader, "Replay 3") {
				t.Errorf("a reader sees a body, or may replay: %s", reader)
			}
		})
	}
}

func TestEachOfThirtyErrorsHasItsOwnReplay(t *testing.T) {
	s := newReplaySite(t)
	for i := range 30 {
		s.failMore(i, 1, broker.ReasonExhausted, fmt.Sprintf("%c%cError: no rate", 'A'+i/10, 'a'+i%10))
	}
	s.awaitCounts(30, 0)
	testenv.Eventually(t, time.Minute, "all are grouped", func() bool {
		found, err := s.store.Groups.List(t.Context(), failures.Filter(""), 100)
		return err == nil && len(found.Groups) == 30
	})
	page := s.await(ordersPage, "Replay all 30…")
	if n := strings.Count(page, ">Replay 1…<"); n != 30 {
		t.Errorf("the page has %d buttons", n)
	}
}

func TestTheTemplatesHaveNoLongLines(t *testing.T) {
	t.Parallel()
	err := fs.WalkDir(files, "pages", func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		text, err := fs.ReadFile(files, path)
		for i, line := range strings.Split(string(text), "\n") {
			if length := len([]rune(line)); length > 160 {
				t.Errorf("%s:%d has %d characters", path, i+1, length)
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
