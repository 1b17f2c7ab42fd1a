package console

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/internal/connection/ownerkey"
	"github.com/holdfast-mq/holdfast/internal/consumer/report"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
	"github.com/holdfast-mq/holdfast/internal/testenv"
)

var ordersOnMain = incident.Source{Broker: "main", Queue: "orders"}

// serveWithoutLookup serves h so that the system finds no socket for any client, and so cannot name its user.
func serveWithoutLookup(t *testing.T, h http.Handler) *httptest.Server {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.RemoteAddr = net.JoinHostPort("127.0.0.1", "0")
		h.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	return server
}

// pausedSite has a console without a login, whose queue orders is paused, limited, and may pass its brake.
func pausedSite(t *testing.T) (*replaySite, http.Handler) {
	s := newReplaySite(t)
	s.awaitCounts(0, 0)
	for _, action := range []string{"pause", "limit", "pass-brake"} {
		form := map[string][]string{"broker": {"main"}, "queue": {"orders"}, "why": {"bad deploy"}}
		switch action {
		case "pause":
			form["accept_risk"] = []string{"unknown-limits"}
		case "limit":
			form["rate"] = []string{"20"}
		}
		s.open("api/v1/queue/"+action, form, `"page"`)
	}
	h, err := Handler(Config{Store: s.store, OwnerKey: ownerkey.New(t.TempDir()), Brokers: []Broker{{Name: "main", Driver: s.broker, Queues: []string{"orders"}}}})
	s.must(err)
	return s, h
}

func postReport(t *testing.T, client *http.Client, url, queue string) (answer report.Answer) {
	t.Helper()
	body, _ := json.Marshal(report.Report{Queue: queue, Consumer: report.Consumer{Instance: "other", Condition: "braked", Failed: 1000, RecentFailed: 1000}})
	response, err := client.Post(url+"/"+report.Path, "application/json", strings.NewReader(string(body)))
	if err != nil {
		t.Fatal(err)
	}
	text, err := io.ReadAll(response.Body)
	if err := errors.Join(err, response.Body.Close(), json.Unmarshal(text, &answer)); err != nil || response.StatusCode != http.StatusOK {
		t.Fatalf("status %d, %s, %v", response.StatusCode, text, err)
	}
	return answer
}

// checkOnlyPause checks that the user of client learns of a pause, and can do nothing else.
func checkOnlyPause(t *testing.T, s *replaySite, client *http.Client, url string) {
	want := report.Answer{PauseOnly: true, Paused: true, IntervalSeconds: 5}
	if got := postReport(t, client, url, "orders"); got != want {
		t.Errorf("the paused queue gives %+v", got)
	}
	want.Paused = false
	if got := postReport(t, client, url, "no-such-queue"); got != want {
		t.Errorf("an unknown queue gives %+v", got)
	}
	for _, r := range routes() {
		if r.servesAPI && !r.takesReport {
			request, err := http.NewRequestWithContext(t.Context(), r.method, url+"/"+pathParamPattern.ReplaceAllString(r.apiPath(), "1"), nil)
			s.must(err)
			response, err := client.Do(request)
			s.must(err)
			if s.must(response.Body.Close()); response.StatusCode != http.StatusForbidden {
				t.Errorf("%s %s gives status %d", r.method, r.path, response.StatusCode)
			}
		}
	}
}

func TestAConsumerOfAnotherUserLearnsOnlyOfAPause(t *testing.T) {
	s, h := pausedSite(t)
	checkOnlyPause(t, s, http.DefaultClient, serveWithoutLookup(t, h).URL)
}

func TestAConsumerOfAnotherUserObeysAPauseAndIsNotCounted(t *testing.T) {
	s, h := pausedSite(t)
	handled := make(chan struct{}, 1)
	consumer, err := holdfast.NewConsumer(s.broker, holdfast.ConsumerConfig{
		Queue: "orders", Serve: holdfast.ServeConfig{URL: serveWithoutLookup(t, h).URL, Required: true}, Observer: holdfast.Observers(),
		Handler: func(context.Context, *holdfast.Message) error { handled <- struct{}{}; return nil },
	})
	s.must(err)
	s.must(s.broker.Publish(t.Context(), broker.Target{Exchange: membroker.Exchange, Key: "orders"}, &broker.Message{Body: []byte("1")}))
	var running sync.WaitGroup
	running.Go(func() { _ = consumer.Run(t.Context()) })
	t.Cleanup(running.Wait)
	testenv.Eventually(t, time.Minute, "the consumer has serve's answer", func() bool { return consumer.Health().Ready() })

	alone, err := s.store.SourceQueues().Detail(t.Context(), incident.Survey{}, ordersOnMain, time.Hour)
	s.must(err)
	if got := alone.Confirmation(); !strings.HasPrefix(got, "Not confirmed") || !strings.Contains(got, "another local user may obey") {
		t.Errorf("with only that consumer: %s", got)
	}

	// The batch that stores an admitted report would have the other one too.
	admitted := httptest.NewServer(s.console)
	defer admitted.Close()
	if got := postReport(t, http.DefaultClient, admitted.URL, "orders"); got.PauseOnly || got.Rate != 20 {
		t.Errorf("an admitted consumer gets %+v", got)
	}
	var queue queuestate.Detail
	testenv.Eventually(t, time.Minute, "the admitted report is stored", func() bool {
		queue, err = s.store.SourceQueues().Detail(t.Context(), incident.Survey{}, ordersOnMain, time.Hour)
		return err == nil && queue.Reporting > 0
	})
	if queue.Reporting != 1 || len(handled) > 0 || !strings.Contains(queue.Confirmation(), "any other consumer is not counted") {
		t.Errorf("%d handled. %s", len(handled), queue.Confirmation())
	}

	s.open("api/v1/queue/resume", map[string][]string{"broker": {"main"}, "queue": {"orders"}}, `"page"`)
	testenv.Eventually(t, time.Minute, "the consumer works again", func() bool { return len(handled) > 0 })
}
