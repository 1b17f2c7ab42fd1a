package console

import (
	"context"
	"fmt"
	"html"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/testenv"
	"github.com/holdfast-mq/holdfast/store/sqlite"
)

// replaySite is a served store of the queue orders, and its console.
type replaySite struct {
	*testing.T
	broker  *membroker.Broker
	store   *failures.Store
	console http.Handler
	body    string // the format of a failed message, which gets its number

	// These two are for the mirror of a temporary copy.
	folder string
	rules  func(context.Context, string) failures.QueueRules
}

// allLocalUsers admits the requests of a test that have no socket, and so no user.
var allLocalUsers = Access{AllLocalUsers: true}

func newReplaySite(t *testing.T) *replaySite {
	t.Helper()
	t.Parallel()
	s := &replaySite{T: t, broker: membroker.New(), body: `{"order":%d}`}
	t.Cleanup(func() { _ = s.broker.Close() })
	for _, queue := range []string{"orders", "orders.parked", "orders.hold", "orders.dlq"} {
		s.broker.DeclareQueue(queue)
		s.broker.Bind(membroker.Exchange, queue, queue)
	}
	db, err := sqlite.Open(t.Context(), sqlite.Config{Path: filepath.Join(t.TempDir(), "store.db")})
	s.must(err)
	t.Cleanup(db.Close)
	s.store = failures.New(db)
	s.must(s.store.Migrate(t.Context()))
	server, err := failures.NewServer(s.store, failures.ServerConfig{Brokers: []failures.Broker{{Name: "main", Driver: s.broker, Queues: []string{"orders.parked", "orders.dlq"}}}})
	s.must(err)
	var running sync.WaitGroup
	ctx, stop := context.WithCancel(t.Context())
	running.Go(func() { _ = server.Run(ctx) })
	t.Cleanup(running.Wait)
	t.Cleanup(stop)
	s.console, err = Handler(withServe(Config{Access: allLocalUsers, Store: s.store, Brokers: []Broker{{Name: "main", Driver: s.broker, Queues: []string{"orders"}}}}))
	s.must(err)
	return s
}

func (s *replaySite) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

// fail parks n messages with a reason, and holds them without one.
func (s *replaySite) fail(n int, reason broker.Reason, failure string) {
	s.failMore(0, n, reason, failure)
}

func (s *replaySite) failMore(from, n int, reason broker.Reason, failure string) {
	for i := from; i < from+n; i++ {
		c := &broker.Capture{ID: fmt.Sprint(reason, len(failure), "-", i), Attempt: 5, Reason: reason, Error: failure, Origin: broker.Origin{Queue: "orders"}, FirstFailedAt: time.Now(), FailedAt: time.Now()}
		queue := "orders.parked"
		if reason == "" {
			queue = "orders.hold"
			c.Lap = 1
		}
		m := &broker.Message{Body: fmt.Appendf(nil, s.body, i), Headers: map[string]any{}}
		c.Each(func(name string, v any) { m.Headers[name] = v })
		s.must(s.broker.Publish(s.Context(), broker.Target{Exchange: membroker.Exchange, Key: queue}, m))
	}
}

func (s *replaySite) awaitCounts(stored, held int64) {
	seen := incident.Queue{Source: incident.Source{Broker: "main", Queue: "orders"}, Consumers: 1, Held: held}
	s.must(s.store.SourceQueues().Record(s.Context(), incident.Survey{Queues: []incident.Queue{seen}}))
	testenv.Eventually(s, time.Minute, "the store has them", func() bool {
		status, err := s.store.Status(s.Context())
		return err == nil && status.ReplaysHeld && status.Books.States[failures.Waiting] == stored
	})
}

// request posts the form, if there is one.
func (s *replaySite) request(path string, form url.Values) *httptest.ResponseRecorder {
	method := http.MethodGet
	if form != nil {
		method = http.MethodPost
	}
	request := httptest.NewRequestWithContext(s.Context(), method, "http://localhost/"+path, strings.NewReader(form.Encode()))
	request.RemoteAddr = "127.0.0.1:1"
	request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	answer := httptest.NewRecorder()
	s.console.ServeHTTP(answer, request)
	return answer
}

// open fails unless the answer has the texts.
func (s *replaySite) open(path string, form url.Values, texts ...string) string {
	s.Helper()
	page := html.UnescapeString(s.request(path, form).Body.String())
	for _, text := range texts {
		if !strings.Contains(page, text) {
			s.Fatalf("%s lacks %q:\n%s", path, text, page)
		}
	}
	return page
}

// await reloads a page until it has the text.
func (s *replaySite) await(path, text string) (page string) {
	s.Helper()
	defer func() {
		if s.Failed() {
			s.Log(page)
		}
	}()
	testenv.Eventually(s, time.Minute, path+" says "+text, func() bool {
		page = s.open(path, nil)
		return strings.Contains(page, text)
	})
	return page
}

// follow opens the form behind a link, and asks for the preview.
func (s *replaySite) follow(page, id string, texts ...string) {
	s.Helper()
	form := s.ask(page, id, texts...)
	form.Del("start")
	form.Set("no_trial", "true")
	s.open("plans", form)
}

func (s *replaySite) startAndAwait(plan int64, copies int) {
	s.Helper()
	s.open(fmt.Sprint("plans/", plan, "/start"), url.Values{})
	testenv.Eventually(s, time.Minute, "the plan ends", func() bool {
		p, err := s.store.Plans.Get(s.Context(), plan)
		return err == nil && p.Stage.Final()
	})
	if got := len(s.broker.Messages("orders")); got != copies {
		s.Errorf("the queue has %d copies, not %d", got, copies)
	}
}

const ordersPage = "queue?broker=main&queue=orders"

func TestTheReplayButtonCountsAndReturnsHeldMessages(t *testing.T) {
	s := newReplaySite(t)
	s.fail(12, broker.ReasonExhausted, "no rate")
	s.fail(74, "", "no rate")
	s.awaitCounts(12, 74)
	s.open("failures/"+broker.Fingerprint("no rate"), nil, "Discard 12…")
	s.await("failures/"+broker.Fingerprint("no rate"), "Replay 86…")
	s.follow(s.await(ordersPage, "Replay 86…"), "replay", "Replay 86 messages")
	s.open("plans/1", nil, "Start: replay 86", "The first body", `"order"`)
	s.startAndAwait(1, 86)
}

func TestAGroupWhoseMessagesAreAllHeldCanBeReplayed(t *testing.T) {
	s := newReplaySite(t)
	s.fail(3, "", "no rate")
	s.awaitCounts(0, 3)
	s.open("plans/new?kind=replay&q=group:"+broker.Fingerprint("no rate"), nil, "Replay 3 messages", "no rate")
	s.follow(s.await(ordersPage, "Replay 3…"), "replay", "Replay 3 messages")
	s.open("plans/1", nil, "Start: replay 3", "no rate")
	s.startAndAwait(1, 3)
}

func TestTheAPITakesHeldMessagesUnlessTheSelectionIsFixed(t *testing.T) {
	s := newReplaySite(t)
	s.fail(1, broker.ReasonExhausted, "no rate")
	s.fail(2, "", "no rate")
	s.awaitCounts(1, 2)
	for query, moved := range map[string]int{
		"kind=replay&q=queue:orders": 3, "kind=replay&q=queue:orders&include_held=false": 1, "kind=discard&q=queue:orders": 1,
		"kind=replay&q=queue:orders+upto:1": 1, "kind=replay&q=queue:orders+upto:1&include_held=true": 3, "kind=replay&q=place:orders.parked": 1,
	} {
		form, err := url.ParseQuery(query)
		s.must(err)
		s.open("api/v1/plans/dry-run", form, fmt.Sprintf(`"moved":%d,`, moved))
	}
}

func TestThePreviewAsksAboutAWrapperAndOffersMalformedMessages(t *testing.T) {
	s := newReplaySite(t)
	s.fail(2, broker.ReasonMalformed, "not JSON")
	s.must(s.broker.Publish(t.Context(), broker.Target{Queue: "orders.dlq"}, &broker.Message{Body: []byte(`{"reason":"timeout","event":{"id":7,"qty":2}}`)}))
	s.awaitCounts(3, 0)
	s.follow(s.await(ordersPage, "Replay all 3…"), "replay", "Also replay the 2")
	preview := s.open("plans/1", nil, "Start: replay 1", "may be a wrapper", `id="wrappers" required`)
	s.follow(preview, "malformed", "Replay 2 messages")
	s.startAndAwait(2, 2)
}

func TestATokenDoesNotGetTheHeldMessagesOfAPersonWithItsName(t *testing.T) {
	s := newReplaySite(t)
	s.fail(3, "", "no rate")
	s.awaitCounts(0, 3)
	counts := func(queue string) incident.Queue {
		return incident.Queue{Source: incident.Source{Broker: "main", Queue: queue}, Consumers: 1, Held: 3}
	}
	s.must(s.store.SourceQueues().Record(s.Context(), incident.Survey{Queues: []incident.Queue{counts("orders"), counts("billing")}}))
	secret := secretOf("file")
	console, err := Handler(Config{Store: s.store, Access: Access{
		Proxy:  &Proxy{From: []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}, UserHeader: "User"},
		Grants: []Grant{{Users: []string{"anna"}, Permission: Permission{Role: Reader, Queues: []string{"orders"}}}},
		Tokens: []Token{{Name: "anna", Secret: secret, Permission: Permission{Role: Reader, Queues: []string{"billing"}}}},
	}})
	s.must(err)
	groupsFor := func(header, value string) string {
		request := httptest.NewRequestWithContext(s.Context(), http.MethodGet, "/api/v1/failures?unstored=true", nil)
		request.Header.Set(header, value)
		answer := httptest.NewRecorder()
		console.ServeHTTP(answer, request)
		if answer.Code != http.StatusOK {
			t.Fatalf("status %d: %s", answer.Code, answer.Body)
		}
		return answer.Body.String()
	}
	if got := groupsFor("User", "anna"); !strings.Contains(got, "no rate") {
		t.Fatalf("the person does not see her held messages: %s", got)
	}
	if got := groupsFor("Authorization", "Bearer "+secret); strings.Contains(got, "no rate") {
		t.Errorf("the token for billing sees the errors of orders: %s", got)
	}
}

func TestAQuestionNamesTheHeldMessagesThatItLeavesIfNoneIsStored(t *testing.T) {
	s := newReplaySite(t)
	s.fail(3, "", "no rate")
	s.fail(2, "", "no such customer")
	s.awaitCounts(0, 5)
	for _, kind := range []string{"discard", "edit"} {
		page := s.await("plans/new?kind="+kind+"&q=error:rate", "orders has 3 held messages, which this plan leaves alone")
		if strings.Contains(page, "There is nothing") || !strings.Contains(page, "A plan cannot "+kind) {
			t.Errorf("the question before the %s gives an all-clear:\n%s", kind, page)
		}
	}
	s.await("plans/new?kind=discard&q=group:"+broker.Fingerprint("no rate"), "orders has 3 held messages")
	s.open("plans/new?kind=discard&q=queue:bills", nil, "There is nothing to discard")
}
