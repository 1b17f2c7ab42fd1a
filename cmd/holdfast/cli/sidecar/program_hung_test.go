package sidecar

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
)

const poolSize = 4

// pooledService plays a supervised program whose handler and health check share a pool of connections. A message whose
// id begins with "hangs" never returns its connection.
type pooledService struct {
	t      *testing.T
	broker *membroker.Broker
	policy holdfast.Policy

	mu            sync.Mutex
	databaseHangs bool
	done          map[string]int
	attempts      map[string][]int // of each call
}

// eachPooledService runs a test on fake time, on both ways of counting attempts.
func eachPooledService(t *testing.T, test func(*testing.T, *pooledService)) {
	policies := map[string]holdfast.Policy{
		"default":     {},
		"one retry":   {Ladder: []time.Duration{time.Second}},
		"no retry":    {Ladder: []time.Duration{}},
		"three tries": {Tries: 3},
	}
	for brokerName, options := range map[string][]membroker.Option{"copies": nil, "counter": {membroker.WithAttempts}} {
		for policyName, policy := range policies {
			t.Run(brokerName+"/"+policyName, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					s := &pooledService{t: t, broker: membroker.New(options...), policy: policy, done: map[string]int{}, attempts: map[string][]int{}}
					s.broker.DeclareQueue("orders")
					test(t, s)
				})
			})
		}
	}
}

func (s *pooledService) send(prefix string, n int) {
	for i := range n {
		id := fmt.Sprint(prefix, i)
		if err := s.broker.Publish(s.t.Context(), broker.Target{Key: "orders"}, &broker.Message{ID: id, Body: []byte(id)}); err != nil {
			s.t.Fatal(err)
		}
	}
}

func (s *pooledService) setDatabaseHangs(hangs bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.databaseHangs = hangs
}

func (s *pooledService) countParked() int {
	return len(s.broker.Messages(membroker.ParkedQueue("orders")))
}

// supervise starts the program again whenever it ends, until stop is called.
func (s *pooledService) supervise() (stop func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		for ctx.Err() == nil {
			s.runProcess(ctx)
			time.Sleep(10 * time.Second)
		}
	})
	return func() {
		cancel()
		running.Wait()
	}
}

func (s *pooledService) runProcess(ctx context.Context) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	f := newProgramFixture(s.t)
	defer f.End(ErrProgramEnded)
	go s.answerLines(f, stop)
	q := f.Queue(ProgramQueueConfig{Concurrency: poolSize, Timeout: 30 * time.Second, HealthCheck: f.CheckHealth, Stopping: ctx.Done()})
	consumer, err := holdfast.NewConsumer(s.broker.Peer(), holdfast.ConsumerConfig{
		Queue: "orders", Concurrency: poolSize, Policy: s.policy, HealthCheck: f.CheckHealth, Observer: holdfast.LogObserver(slog.New(slog.DiscardHandler)),
		Handler: func(ctx context.Context, m *holdfast.Message) error {
			_, err := q.Handle(ctx, m)
			return err
		},
	})
	if err == nil {
		err = consumer.Run(ctx)
	}
	if err != nil {
		s.t.Error(err)
	}
}

func (s *pooledService) answerLines(f programFixture, stop func()) {
	connections := poolSize
	for {
		var line struct {
			Check, Cancel string
			Broken        json.RawMessage
			Messages      []struct{ ID string }
		}
		if f.lines.Decode(&line) != nil {
			return
		}
		s.mu.Lock()
		works := connections > 0 && !s.databaseHangs
		switch {
		case line.Broken != nil:
			stop()
		case line.Cancel != "":
			f.say(cancelledInCharge, line.Cancel)
		case line.Check != "" && works:
			f.say(`{"checked":"ID"}`, line.Check)
		case line.Messages != nil:
			m := f.messageOf(line.Messages[0].ID)
			s.attempts[m.ID] = append(s.attempts[m.ID], m.Attempt)
			if works && !strings.HasPrefix(m.ID, "hangs") {
				s.done[m.ID]++
				f.say(`{"id":"ID","verdict":"done"}`, line.Messages[0].ID)
			} else {
				connections--
			}
		}
		s.mu.Unlock()
	}
}

func (f programFixture) messageOf(callID string) *holdfast.Message {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.pending[callID].message
}

func TestProgram_parks_the_messages_whose_hung_calls_fail_its_health_check(t *testing.T) {
	eachPooledService(t, func(t *testing.T, s *pooledService) {
		s.send("hangs", poolSize)
		s.send("good", 40)
		stop := s.supervise()
		time.Sleep(time.Hour)
		stop()
		if len(s.done) != 40 || s.countParked() != poolSize {
			t.Errorf("%d of 40 are done, and %d of %d are parked", len(s.done), s.countParked(), poolSize)
		}
		for id := range s.done {
			if attempts := s.attempts[id]; len(attempts) != 1 || attempts[0] != 1 {
				t.Errorf("%s has run as the attempts %v", id, attempts)
			}
		}
	})
}

func TestProgram_parks_nothing_while_its_database_hangs(t *testing.T) {
	eachPooledService(t, func(t *testing.T, s *pooledService) {
		stop := s.supervise()
		time.Sleep(time.Second)
		s.setDatabaseHangs(true)
		s.send("good", 40)
		time.Sleep(6 * time.Hour)
		s.setDatabaseHangs(false)
		time.Sleep(time.Hour)
		stop()
		if len(s.done) != 40 || s.countParked() != 0 {
			t.Errorf("%d of 40 are done, and %d are parked", len(s.done), s.countParked())
		}
		calls := 0
		for _, attempts := range s.attempts {
			calls += len(attempts)
		}
		if calls != 40+poolSize {
			t.Errorf("%d calls; only the first process should have called while the database hung", calls)
		}
	})
}
