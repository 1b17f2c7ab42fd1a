//go:build slow

package upgrade

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/internal/testenv"
)

const pagedKeys = 300

// pagedBodies returns the records of a recording with pages, as "KEY NUMBER". The first of each key except "done" is held.
// Every second key has so many records that it gets a tail.
func pagedBodies() (bodies []string) {
	for n := range 25 {
		for key := range pagedKeys {
			if n < 4 || key%2 == 0 {
				bodies = append(bodies, fmt.Sprint(key, " ", n))
			}
		}
		bodies = append(bodies, fmt.Sprint("done ", n))
	}
	return bodies
}

// leavePages leaves more blocked keys than a commit can list.
func (k *kafkaDeployment) leavePages() *kafkaDeployment {
	k.createTopic(kafkaTopic, 1, map[string]*string{"retention.ms": new("-1")})
	var records []*kgo.Record
	for _, body := range pagedBodies() {
		records = append(records, &kgo.Record{Topic: kafkaTopic, Key: []byte(strings.Fields(body)[0]), Value: []byte(body)})
	}
	must(k.t, k.client.ProduceSync(k.t.Context(), records...).FirstErr())
	consumer := k.startConsumer(holdfast.ConsumerConfig{
		Policy: holdfast.Policy{Hold: time.Hour}, Observer: holdfast.Observers(),
		Handler: func(_ context.Context, m *holdfast.Message) error {
			if m.Origin.Key == "done" {
				return nil
			}
			return holdfast.Hold(errors.New("the bank is down"))
		},
	})
	testenv.Eventually(k.t, waitTimeout, "the consumer has passed the backlog", func() bool { return consumer.Books().Done == 25 })
	must(k.t, consumer.Stop(k.t.Context()))
	if ledger := k.offsets()[0].Ledger; !strings.HasPrefix(ledger, "holdfast3:") {
		k.t.Fatalf("the ledger has no page: %s", ledger)
	}
	return k
}

// bodyLog has the bodies that have succeeded.
type bodyLog struct {
	mu     sync.Mutex
	bodies []string
}

func (l *bodyLog) add(body []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.bodies = append(l.bodies, string(body))
}

// want waits for those bodies, and compares their order within each key.
func (l *bodyLog) want(t *testing.T, want []string) {
	t.Helper()
	var got []string
	testenv.Eventually(t, waitTimeout, "each record has succeeded", func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		got = slices.Clone(l.bodies)
		return len(got) >= len(want)
	})
	byKey := func(a, b string) int { return strings.Compare(strings.Fields(a)[0], strings.Fields(b)[0]) }
	slices.SortStableFunc(got, byKey)
	slices.SortStableFunc(want, byKey)
	if !slices.Equal(got, want) {
		t.Errorf("%d records have succeeded, want %d, or their order differs", len(got), len(want))
	}
}

func TestRecordsInPagesGoOnInTheirOrder(t *testing.T) {
	eachWith(t, "kafka-pages.zip", func(t *testing.T, from string) {
		k := unpack(t, from, "kafka-pages.zip").onOrderedKafka()
		k.load()
		k.run(testenv.ExitOK, "parked --no-store "+k.queue, "300 retrying", "4,050 behind a blocked key", "the bank is down")
		var done bodyLog
		k.startConsumer(holdfast.ConsumerConfig{Concurrency: 2, Observer: holdfast.Observers(), Handler: func(_ context.Context, m *holdfast.Message) error {
			if wasHeld := strings.HasSuffix(string(m.Body), " 0"); wasHeld != (m.Lap > 0) {
				t.Errorf("%s has had %d holds", m.Body, m.Lap)
			}
			done.add(m.Body)
			return nil
		}})
		done.want(t, slices.DeleteFunc(pagedBodies(), func(body string) bool { return strings.HasPrefix(body, "done") }))
	})
}

// Release 0.0.10 knows no pages. It takes none for a message, and starts again at the oldest unfinished record.
func TestTheLastReleaseLosesNothingInPages(t *testing.T) {
	t.Parallel()
	previous := buildLastRelease(t)
	k := newDeployment(t, t.TempDir()).onOrderedKafka().leavePages()
	var done bodyLog
	service := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if body, _ := io.ReadAll(r.Body); r.Method == http.MethodPost {
			done.add(body)
		}
	}))
	t.Cleanup(service.Close)
	defer k.start(previous, "consume --queue "+k.queue+" --concurrency 4 --http "+service.URL, "--listen", "/ready")()
	done.want(t, pagedBodies())
}
