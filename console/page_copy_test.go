package console

import (
	"context"
	"net/http"
	"net/http/httptest"
	"net/url"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
	"github.com/holdfast-mq/holdfast/internal/testenv"
	"github.com/holdfast-mq/holdfast/store/sqlite"
)

// consoleOnCopy returns once it has read the queue "dead".
func consoleOnCopy(t *testing.T, b *membroker.Broker) http.Handler {
	t.Helper()
	db, err := sqlite.Open(t.Context(), sqlite.Config{Path: filepath.Join(t.TempDir(), "copy.db")})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(db.Close)
	s := failures.New(db)
	find := func(context.Context) ([]failures.MirrorSource, error) {
		return []failures.MirrorSource{{Queue: "dead"}}, nil
	}
	m, err := failures.NewMirror(t.Context(), s, failures.MirrorConfig{Folder: t.TempDir(), Broker: "main", Driver: b, Find: find})
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	running.Go(func() { _ = m.Run(t.Context()) })
	t.Cleanup(running.Wait)
	testenv.Eventually(t, time.Minute, "the end of the read", func() bool { return !m.Status().Reading })
	handler, err := Handler(Config{Access: allLocalUsers, Store: s, Mirror: m})
	if err != nil {
		t.Fatal(err)
	}
	return handler
}

func TestAFormOfAnotherCopyIsRefused(t *testing.T) {
	b := membroker.New()
	t.Cleanup(func() { _ = b.Close() })
	b.DeclareQueue("dead")
	if err := b.Publish(t.Context(), broker.Target{Queue: "dead"}, &broker.Message{Body: []byte("{}")}); err != nil {
		t.Fatal(err)
	}
	before := consoleOnCopy(t, b)
	restarted := consoleOnCopy(t, b)
	send := func(to http.Handler, method, path, form string) string {
		request := httptest.NewRequestWithContext(t.Context(), method, "http://localhost"+path, strings.NewReader(form))
		request.RemoteAddr = "127.0.0.1:1"
		request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		answer := httptest.NewRecorder()
		to.ServeHTTP(answer, request)
		return answer.Body.String()
	}
	page := send(before, http.MethodGet, "/messages/1/edit", "")
	id := regexp.MustCompile(`name="copy" value="(\w+)"`).FindStringSubmatch(page)
	if id == nil {
		t.Fatalf("the form does not name its copy:\n%s", page)
	}
	form := "body=changed&why=fixed&copy=" + id[1]
	const refusal = "has begun a new copy"
	if got := send(restarted, http.MethodPost, "/messages/1/plan", form); !strings.Contains(got, refusal) {
		t.Errorf("another copy takes the form:\n%s", got)
	}
	if strings.Contains(send(before, http.MethodPost, "/messages/1/plan", form), refusal) {
		t.Error("its own copy refuses the form")
	}
}

func TestAnInvalidRequestStartsNoReadOfDeadLetters(t *testing.T) {
	s := newCopySite(t)
	db, err := sqlite.Open(t.Context(), sqlite.Config{Path: filepath.Join(t.TempDir(), "copy.db")})
	s.must(err)
	t.Cleanup(db.Close)
	s.store = failures.New(db)
	findNothing := func(context.Context) ([]failures.MirrorSource, error) { return nil, nil }
	m, err := failures.NewMirror(t.Context(), s.store, failures.MirrorConfig{Folder: t.TempDir(), Broker: "main", Driver: s.broker, Find: findNothing})
	s.must(err)

	// The mirror stops after its first read, so a later one would stay pending.
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { _ = m.Run(ctx) })
	testenv.Eventually(t, time.Minute, "the end of the read", func() bool { return !m.Status().Reading })
	stop()
	running.Wait()

	replica := queuestate.Replica{Source: incident.Source{Broker: "main", Queue: "orders"}, At: time.Now()}
	s.must(s.store.SourceQueues().SaveReplicas(t.Context(), []queuestate.Replica{replica}, true))
	s.console, err = Handler(Config{Access: allLocalUsers, Store: s.store, Mirror: m})
	s.must(err)
	s.open("api/v1/queue/read", url.Values{"broker": {"main"}, "queue": {"orders"}, "side_effects": {"maybe"}}, "side_effects must be true or false")
	if m.Status().Reading {
		t.Error("the refused request has started a read")
	}
}
