//go:build release

package upgrade

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast/internal/testenv"
)

// rollUnderLoad replaces three sidecars one by one with this version, and then with the previous one again. Records arrive
// all the time. Each is retried, held, parked and replayed, and no step may be lost or repeated.
func (k *kafkaDeployment) rollUnderLoad(previous string) {
	const partitions = 6
	k.createTopic(kafkaTopic, partitions, nil)
	service := &detourService{calls: map[string][]string{}, history: map[string]string{}}
	endpoint := httptest.NewServer(service)
	k.t.Cleanup(endpoint.Close)
	started := 0
	start := func(program string) (stop func()) {
		started++
		line := fmt.Sprintf("consume --queue %s --http %s/pod%d --backoff 2s --hold 2s --concurrency 8 --brake 0", k.queue, endpoint.URL, started)
		return k.start(program, line, "--listen", "/ready")
	}
	replay := "replay --no-store --yes " + k.queue
	pods := []func(){start(previous), start(previous), start(previous)}
	stopLoad := k.startLoad(partitions)
	for _, program := range []string{current, previous} {
		for i, stop := range pods {
			parked := service.reached("park")
			testenv.Eventually(k.t, waitTimeout, "more records are parked", func() bool { return service.reached("park") > parked+200 })
			pods[i] = start(program)
			k.run(testenv.ExitOK, replay+" --accept-risk failing-again") // new records are parked meanwhile
			stop()
		}
	}
	sent := stopLoad()
	testenv.Eventually(k.t, waitTimeout, "all records were parked", func() bool { return service.reached("park") == sent })
	for _, stop := range pods {
		stop()
	}
	k.runAs(previous, testenv.ExitOK, replay)
	stop := start(previous)
	testenv.Eventually(k.t, waitTimeout, "all records are done", func() bool { return service.reached("done") == sent })
	stop()
	for body, calls := range service.calls {
		if want := []string{"1/0", "2/0", "2/1", "1/0"}; !slices.Equal(calls, want) {
			k.t.Fatalf("record %s had the attempts and laps %v, want %v:%s", body, calls, want, service.history[body])
		}
	}
	k.t.Logf("%d records", sent)
}

func (k *kafkaDeployment) startLoad(partitions int) (stop func() (sent int)) {
	total := make(chan int)
	go func() {
		ticks := time.Tick(10 * time.Millisecond)
		for n := 0; ; n++ {
			select {
			case total <- n:
				return
			case <-k.t.Context().Done():
				return
			case <-ticks:
			}
			r := &kgo.Record{Topic: kafkaTopic, Partition: int32(n % partitions), Key: fmt.Append(nil, n%(4*partitions)), Value: fmt.Append(nil, n)}
			k.client.Produce(k.t.Context(), r, nil) // one that fails is missed at the end
		}
	}()
	return func() int { return <-total }
}

var detourVerdicts = []string{"retry", "hold", "park", "done"}

// detourService gives each body the detourVerdicts in turn.
type detourService struct {
	mu    sync.Mutex
	calls map[string][]string // ATTEMPT/LAP by body

	history map[string]string // for a failure's report
}

func (s *detourService) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil || r.Method != http.MethodPost {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	earlier := s.calls[string(body)]
	s.calls[string(body)] = append(earlier, r.Header.Get("Holdfast-Attempt")+"/"+r.Header.Get("Holdfast-Lap"))
	s.history[string(body)] += fmt.Sprintf("\n%s %s %v", time.Now().UTC().Format(time.StampMilli), r.URL.Path, r.Header)
	w.Header().Set("Holdfast-Verdict", detourVerdicts[min(len(earlier), len(detourVerdicts)-1)])
}

// reached counts the bodies that have got a verdict.
func (s *detourService) reached(verdict string) (n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, calls := range s.calls {
		if len(calls) > slices.Index(detourVerdicts, verdict) {
			n++
		}
	}
	return n
}
