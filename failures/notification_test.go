package failures_test

import (
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/operations/webhook"
)

func TestServersNotifyOnceAndRetry(t *testing.T) {
	ctx, by := t.Context(), failures.Act{By: "oncall", Why: "test"}
	store, cleanup := exampleStore(ctx)
	defer cleanup()
	l, err := store.Groups.List(ctx, "", 2)
	check(err)
	check(store.Groups.Annotate(ctx, l.Groups[0].ID, failures.Annotation{Owner: new("<!channel>")}, by))
	check(store.Groups.Annotate(ctx, l.Groups[1].ID, failures.Annotation{Mute: new(time.Hour)}, by))
	bodies := make(chan string, 10)
	mock := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		mac := hmac.New(sha256.New, []byte("key"))
		mac.Write([]byte(r.Header.Get("Holdfast-Timestamp") + "." + string(body)))
		if r.Header.Get("Holdfast-Signature") != fmt.Sprintf("sha256=%x", mac.Sum(nil)) {
			t.Error("wrong signature")
		}
		if bodies <- string(body); len(bodies) == 1 {
			w.WriteHeader(http.StatusBadGateway)
		}
	}))
	defer mock.Close()
	notify := func(ahead time.Duration) {
		s, err := failures.NewServer(store, failures.ServerConfig{
			Notifier: webhook.Hook{URL: mock.URL, Secret: "key"}, ConsoleURL: "http://localhost/", Logger: slog.New(slog.DiscardHandler),
		})
		check(err)
		check(s.NotifyAt(ctx, ahead))
	}
	var both sync.WaitGroup
	both.Go(func() { notify(0) })
	both.Go(func() { notify(0) })
	both.Wait()
	for i, want := range []int{1, 2, 2} {
		if len(bodies) != want {
			t.Fatalf("%d requests, want %d", len(bodies), want)
		}
		notify(time.Duration(i+1) * time.Minute)
	}
	body := <-bodies
	for text, want := range map[string]bool{"bank answered": true, "lt;!channel": true, "localhost/failures/" + l.Groups[0].ID: true, "currency": false} {
		if strings.Contains(body, text) != want {
			t.Errorf("contains %q is not %v: %s", text, want, body)
		}
	}
}
