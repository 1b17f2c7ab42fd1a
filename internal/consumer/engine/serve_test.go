package engine_test

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/brake"
	"github.com/holdfast-mq/holdfast/internal/consumer/report"
)

// fakeServe answers reports without a socket, so that fake time can pass.
type fakeServe struct {
	mu      sync.Mutex
	answer  report.Answer
	hangs   bool
	body    string // replaces the answer
	reports string
}

var fakeServes sync.Map // by host

type fakeServeTransport struct{}

func (fakeServeTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	found, _ := fakeServes.Load(r.URL.Host)
	s := found.(*fakeServe)
	sent, _ := io.ReadAll(r.Body)
	s.mu.Lock()
	s.reports += string(sent)
	s.answer.IntervalSeconds = 5
	answer, err := json.Marshal(s.answer)
	body, hangs := cmp.Or(s.body, string(answer)), s.hangs
	s.mu.Unlock()
	if hangs {
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader(body))}, err
}

func init() { http.DefaultTransport = fakeServeTransport{} }

func (s *fakeServe) change(do func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	do()
	s.answer.Version++
}

func (s *fakeServe) fleet(answer serviceAnswer) *fleet {
	host := fmt.Sprintf("%p.test", s)
	fakeServes.Store(host, s)
	return &fleet{answer: answer, config: holdfast.ConsumerConfig{Serve: holdfast.ServeConfig{URL: "http://" + host}}}
}

var neverFails = failsUntil(0, nil)

func TestSteering_a_pause_holds_from_the_start_and_while_serve_is_broken(t *testing.T) {
	s := &fakeServe{answer: report.Answer{Paused: true}}
	f := s.fleet(neverFails)
	f.replicas = 2
	f.run(t, func() {
		f.send(100, noTenant)
		f.consumer.Resume() // the program cannot end it
		for _, body := range []string{"", "{}", "<html>"} {
			s.change(func() { s.body = body })
			f.wantDone(0, time.Minute)
		}
		if h := f.consumer.Health(); !h.Ready() || !f.consumer.Check().Reason.Ready() || h.Condition != "paused" {
			t.Errorf("a paused pod must stay ready: %+v", h)
		}
		s.change(func() { s.body = "" })
		s.change(func() { s.answer.Paused = false })
		if r := f.wantDone(100, 10*time.Second); r.charged > 0 {
			t.Errorf("%d have spent an attempt", r.charged)
		}
	})
}

func TestSteering_a_serve_that_hangs_stops_only_a_consumer_that_requires_it(t *testing.T) {
	for required, want := range map[bool]int{false: 500, true: 0} {
		s := &fakeServe{hangs: true}
		f := s.fleet(neverFails)
		f.config.Serve.Required = required
		f.run(t, func() {
			f.send(500, noTenant)
			f.wantDone(want, 10*time.Second)
			s.change(func() { s.hangs = false })
			f.wantDone(500, 20*time.Second)
		})
	}
}

func TestSteering_a_limit_bounds_the_prefetch_and_ends_at_once(t *testing.T) {
	s := &fakeServe{}
	f := s.fleet(neverFails)
	f.config.Concurrency = 4
	f.run(t, func() {
		f.send(200, noTenant)
		f.wantDone(200, time.Minute)
		s.change(func() { s.answer.Rate = 0.02 })
		f.advance(time.Minute)
		f.send(200, noTenant)
		f.wantDone(220, 975*time.Second)
		if depth, err := f.broker.Depth(f.Context(), queue); err != nil || depth.Messages < 160 {
			t.Errorf("only %d are left with the broker: %v", depth.Messages, err)
		}
		s.change(func() { s.answer.Paused = true })
		f.wantDone(220, 10*time.Minute)
		s.change(func() { s.answer = report.Answer{Version: 9} })
		f.wantDone(400, 10*time.Second)
	})
}

type cardError struct{ error }

func TestSteering_passes_the_brake_for_a_while_and_reports_no_text(t *testing.T) {
	s := &fakeServe{}
	f := s.fleet(failsForTenant(holdfast.Park(cardError{errors.New("the card of Ada Quimby has expired")})))
	f.config.Brake = brake.Config{Share: 0.5, Min: 5}
	f.run(t, func() {
		for _, seconds := range []int64{0, 60, 0} {
			s.change(func() { s.answer.PassBrakeSeconds = seconds })
			f.advance(10 * time.Second)
			f.send(50, "sick")
			f.advance(10 * time.Second)
			if h := f.consumer.Health(); (h.Braked == "") != (seconds > 0) || seconds > 0 && len(f.parked()) != 100 {
				t.Errorf("passing for %d s: %+v", seconds, h)
			}
		}
	})
	if strings.Contains(s.reports, "Quimby") || !strings.Contains(s.reports, "engine_test.cardError") || !strings.Contains(s.reports, `"stopped":true`) {
		t.Errorf("the reports are %s", s.reports)
	}
}
