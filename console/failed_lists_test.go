package console

import (
	"encoding/json"
	"html"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/internal/testenv"
)

const noTaxRate = "no such tax rate"

// heldSite has so many messages with one error in orders, of which one is parked. Its console has a user for each role,
// and one of another team.
type heldSite struct {
	*replaySite
	withRoles http.Handler
}

func newHeldSite(t *testing.T, held int, isBilled bool, failure string) heldSite {
	s := heldSite{replaySite: newReplaySite(t)}
	s.body = `{"order":"ORD-%d","iban":"DE89370400440532013000"}`
	s.must(s.store.SetPolicy(t.Context(), failures.Policy{Hide: failures.Hiding{Fields: []string{"iban"}}}, failures.Act{By: "admin"}))
	s.fail(1, broker.ReasonExhausted, failure)
	s.failMore(1, held, "", failure)
	s.awaitCounts(1, int64(held))
	s.withRoles = s.consoleWithRoles(held, isBilled)
	return s
}

// consoleWithRoles records how many messages are held, and returns the console.
func (s heldSite) consoleWithRoles(held int, isBilled bool) http.Handler {
	counted := incident.Queue{
		Source: incident.Source{Broker: "main", Queue: "orders"}, Consumers: 1, Held: int64(held), HeldFailed: new(queues.CountFailed(int64(held))),
	}
	s.must(s.store.SourceQueues().Record(s.Context(), incident.Survey{Queues: []incident.Queue{counted}}))
	brokers := []Broker{{Name: "main", Driver: &holdingBroker{Broker: s.broker, isBilled: isBilled}}}
	h, err := Handler(Config{Store: s.store, Brokers: brokers, Access: Access{Tokens: []Token{
		{Name: "reader", Secret: secretOf("reader"), Permission: Permission{Role: Reader}},
		{Name: "operator", Secret: secretOf("operator"), Permission: Permission{Role: Operator}},
		{Name: "other", Secret: secretOf("other"), Permission: Permission{Role: Operator, Queues: []string{"mail"}}},
	}}})
	s.must(err)
	return h
}

// get returns an answer once serve's read has ended.
func (s heldSite) get(who, path string) (body string) {
	testenv.Eventually(s, time.Minute, "serve has read the hold", func() bool {
		body = html.UnescapeString(doRequest(s.withRoles, who, http.MethodGet, path).Body.String())
		return !strings.Contains(body, "still reading")
	})
	return body
}

func (s heldSite) want(who, path string, texts ...string) string {
	s.Helper()
	body := s.get(who, path)
	for _, text := range texts {
		if !strings.Contains(markup.ReplaceAllString(body, " "), text) {
			s.Errorf("%s of %s lacks %q:\n%s", path, who, text, body)
		}
	}
	return body
}

func (s heldSite) wantCountsOfAPI(path string, stored, held, notRead int64) {
	s.Helper()
	var list struct {
		Count    failures.Count
		Failures []failures.Group
		All      queues.FailedCount
		Unstored struct {
			HeldCount int64 `json:"held_count"`
			Ungrouped queues.FailedCount
		}
	}
	s.must(json.Unmarshal([]byte(s.get("reader", path)), &list))
	for _, g := range list.Failures {
		list.Count.N += g.Count
	}
	if list.Count.N != stored || list.Unstored.HeldCount != held || list.Unstored.Ungrouped.Failed != notRead || list.All != queues.CountFailed(40) {
		s.Errorf("%s: %+v", path, list)
	}
}

func TestEachListHasTheHeldMessages(t *testing.T) {
	s := newHeldSite(t, 39, false, noTaxRate)
	s.want("reader", "queues.csv", ",state,all", ",orders,1,", ",40 ")
	group := broker.Fingerprint(noTaxRate)
	for _, f := range []string{"", "queue:orders", "group:" + group, "tax"} {
		s.want("reader", "failures?q="+f, "1 group, with 40 messages")
		s.want("operator", "messages?q="+f, "40 messages", "1 stored, 39 held", "Replay all 40…", "ORD-39")
		s.want("reader", "failures.csv?q="+f, group+",1,", ",39,40 ")
		if n := strings.Count(s.get("operator", "messages.csv?q="+f), ",held,"); n != 39 {
			t.Errorf("the file of %q has %d held messages", f, n)
		}
		s.wantCountsOfAPI("api/v1/failures?q="+f, 1, 39, 0)
		s.wantCountsOfAPI("api/v1/messages?q="+f, 1, 39, 0)
	}
	s.want("reader", "failures/"+group, "40 failed messages, of which 39 are held", "40 messages")
	for _, path := range []string{"messages", "messages.csv?columns=body.order", "api/v1/messages", "api/v1/failures?unstored=true"} {
		if got := s.get("reader", path); strings.Contains(got, "ORD-") {
			t.Errorf("a reader sees bodies in %s: %s", path, got)
		}
		if got := s.get("operator", path); strings.Contains(got, "DE89") {
			t.Errorf("%s shows a hidden value: %s", path, got)
		}
		if got := s.get("other", path); strings.Contains(got, "tax") || strings.Contains(got, "of orders") {
			t.Errorf("another team sees held messages in %s: %s", path, got)
		}
	}
}

// While failures arrive, serve's count of a hold is older than the page's read of it.
func TestTheOverviewHasOneNumberForAQueue(t *testing.T) {
	s := newHeldSite(t, 65, false, noTaxRate)
	s.failMore(66, 7, "", noTaxRate)
	page := markup.ReplaceAllString(s.want("reader", "", "73 failed", "72 held"), " ")
	if older := regexp.MustCompile(` 6[56] `).FindString(page); older != "" {
		t.Errorf("it also says%s: %s", older, page)
	}
}

func TestEachListNamesTheHeldMessagesThatItHasNotRead(t *testing.T) {
	s := newHeldSite(t, 39, true, noTaxRate)
	const gap = "39 held messages of orders were not read: this broker bills each read"
	s.want("reader", "failures", "40 messages, 1 of them in 1 group", gap, "at least 1", "Read the held messages")
	s.want("reader", "messages", "40 messages", gap)
	s.want("reader", "messages?q=ORD-7", "An unknown number of messages", gap, "not everything was read")
	s.want("reader", "failures.csv", "INCOMPLETE: "+gap)
	s.want("reader", "messages.csv", "INCOMPLETE: "+gap)
	s.wantCountsOfAPI("api/v1/messages", 1, 0, 39)
	s.want("reader", "messages?read=true", "1 stored, 39 held")
	s.wantCountsOfAPI("api/v1/failures?unstored=true", 1, 39, 0)
}

var heldLinkPattern = regexp.MustCompile(`held/\w+\?[^"]+`)

func TestMessagesLists200HeldOnesAndCountsTheRest(t *testing.T) {
	s := newHeldSite(t, 203, false, noTaxRate)
	if n := len(heldLinkPattern.FindAllString(s.want("reader", "messages", "204 messages", "3 more messages are held"), -1)); n != 200 {
		t.Errorf("%d are listed", n)
	}
	s.want("operator", "messages.csv", "INCOMPLETE: it lacks 3 more held messages")
	s.want("operator", "messages?q=ORD-203", "0 stored, 1 held")
}

func TestNoListShowsWhatTheErrorOfAHeldMessageQuotes(t *testing.T) {
	s := newHeldSite(t, 3, false, "DE89370400440532013000 is refused by https://svc:Zq7password@bank/pay")
	link := heldLinkPattern.FindString(s.get("operator", "messages"))
	for _, path := range []string{link, "api/v1/" + link, "", "messages", "messages.csv", "failures", "failures.csv", "api/v1/messages", "api/v1/failures?unstored=true"} {
		if got := s.want("operator", path, "is refused by"); strings.Contains(got, "DE89") || strings.Contains(got, "Zq7") {
			t.Errorf("/%s shows a hidden value or a password: %s", path, got)
		}
	}
}

func TestAHeldMessageOpensUnderTheUsualRolesAndIsReplayedAlone(t *testing.T) {
	s := newHeldSite(t, 39, false, noTaxRate)
	link := heldLinkPattern.FindString(s.get("operator", "messages?q=ORD-7"))
	bodyLink := strings.Replace(link, "?", "/body?", 1)
	page := s.want("operator", link, "no such tax rate", `"order": "ORD-7"`, "It is held", "Replay 1…")
	if strings.Contains(page+s.want("operator", bodyLink, "ORD-7"), "DE89") {
		t.Error("the page or the file shows a hidden value")
	}
	if got := s.want("reader", link, "no such tax rate", "Only operators see bodies"); strings.Contains(got+s.get("reader", bodyLink), "ORD-7") {
		t.Error("a reader sees the body")
	}
	if got := doRequest(s.withRoles, "other", http.MethodGet, link); got.Code != http.StatusNotFound {
		t.Errorf("another team gets %d: %s", got.Code, got.Body)
	}
	s.open(strings.Replace(link, "?", "/reveal?", 1), url.Values{"why": {"a refund"}}, "DE89")
	s.open("audit", nil, "hidden values shown", "a refund")

	filter := regexp.MustCompile(`name="q" value="(queue:[^"]+)"`).FindStringSubmatch(page)[1]
	s.open("plans/new?kind=replay&q="+url.QueryEscape(filter), nil, "Replay 1 message")
	s.open("plans", url.Values{"kind": {"replay"}, "q": {filter}, "why": {"fixed"}, "no_trial": {"true"}})
	s.startAndAwait(1, 1)
	if sent := s.broker.Messages("orders"); len(sent) != 1 || !strings.Contains(string(sent[0].Message.Body), `"ORD-7"`) {
		t.Errorf("it has sent %v", sent)
	}
}
