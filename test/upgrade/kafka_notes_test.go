//go:build slow

package upgrade

import (
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast/internal/testenv"
)

// After a rollback, the hold topic has notes of all kinds: about a retry and a hold, and requests to wake and to park.
func TestTheLastReleaseObeysTodaysNotes(t *testing.T) {
	t.Parallel()
	previous := buildLastRelease(t)
	k := newDeployment(t, t.TempDir()).onOrderedKafka()
	k.createTopic(kafkaTopic, 1, nil)
	produce := func(body string) {
		must(t, k.client.ProduceSync(t.Context(), &kgo.Record{Topic: kafkaTopic, Key: []byte("anna"), Value: []byte(body)}).FirstErr())
	}
	var mu sync.Mutex
	var calls []string // of the last release
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		mu.Lock()
		defer mu.Unlock()
		switch {
		case r.Method != http.MethodPost:
		case r.URL.Path == "/new":
			w.WriteHeader(http.StatusInternalServerError)
		case string(body) == "held" && !slices.Contains(calls, "held"):
			w.Header().Set("Holdfast-Verdict", "hold")
			fallthrough
		default:
			calls = append(calls, string(body))
		}
	}))
	t.Cleanup(service.Close)
	consume := "consume --queue " + k.queue + " --backoff 100ms --exhausted hold --brake 0 --http " + service.URL
	awaitCalls := func(n int) {
		testenv.Eventually(t, waitTimeout, "the last release has called the service", func() bool {
			mu.Lock()
			defer mu.Unlock()
			return len(calls) >= n
		})
	}

	produce("first")
	produce("second")
	stop := k.start(current, consume+"/new --hold 1h", "--listen", "/ready")
	testenv.Eventually(t, waitTimeout, "the record is held", func() bool {
		depth, err := k.broker.Depth(t.Context(), k.broker.HoldPlace(k.queue))
		return err == nil && depth.Messages == 1
	})
	stop()
	k.run(testenv.ExitOK, "replay --yes "+k.queue, "replayed 1")
	k.run(testenv.ExitOK, "park --yes "+k.queue+" 0@0", "when a consumer starts")

	k.runAs(previous, testenv.ExitOK, "parked "+k.queue, "1 failed")
	defer k.start(previous, consume+"/old --hold 1s", "--listen", "/ready")()
	awaitCalls(1)
	k.awaitParked()
	produce("held")
	awaitCalls(3)
	mu.Lock()
	defer mu.Unlock()
	if want := []string{"second", "held", "held"}; !slices.Equal(calls, want) {
		t.Errorf("the calls are %q, want %q", calls, want)
	}
}
