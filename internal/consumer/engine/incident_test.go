package engine_test

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
)

const incidentSeed = 7

// The types of an incident's messages. An ignored one needs no database.
const (
	goodMessage    = "good"
	badMessage     = "bad"
	ignoredMessage = "ignored"
)

var errNoTariff = errors.New("no such tariff")

// incident befalls replicas that have worked before, and whose handler returns each error as it comes.
type incident struct {
	config        holdfast.ConsumerConfig
	sidecar       bool // with its default brake
	healthCheck   bool
	options       []membroker.Option
	deliveryLimit int
	replicas      int // 0 means two

	outage        time.Duration
	outageErr     func(ctx context.Context, id string) error // nil means errDatabaseDown
	badErr        error                                      // nil means errNoTariff
	brokenReplica bool

	backlog, burst       int // good and bad messages at the start
	idle, every, traffic time.Duration
	ignored, bad         float64       // shares of the traffic
	afterwards           time.Duration // how long to go on after the traffic
}

// incidentRecord is the service's own record, and what the broker has parked.
type incidentRecord struct {
	goodParked, goodLeft          int
	bad, badParked, badParkedSoon int // soon: after five calls
	failedCalls, mostFailures     int
	longestWait                   time.Duration // of a good message that was sent after the outage
	recovery                      time.Duration // from the end of the outage until its last good message was done
}

type incidentMessage struct {
	kind         string
	sent, doneAt time.Duration
	failures     int
	done, parked bool
}

type incidentRun struct {
	incident
	*testing.T
	broker *membroker.Broker
	began  time.Time

	mu       sync.Mutex
	messages []*incidentMessage
}

func (i incident) play(t *testing.T) (record incidentRecord) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		r := &incidentRun{incident: i, T: t, broker: membroker.New(i.options...), began: time.Now().Add(time.Minute)}
		defer r.broker.Close()
		r.broker.DeclareQueue(queue, membroker.WithNativeLimit(i.deliveryLimit))
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		for replica := range cmp.Or(i.replicas, 2) {
			c := r.newReplica(i.brokenReplica && replica == 0)
			running.Go(func() { _ = c.Run(ctx) })
		}
		r.sendTraffic()
		time.Sleep(i.afterwards)
		stop()
		running.Wait()
		record = r.record()
	})
	t.Logf("seed %d: %+v; waited %v, recovered in %v", incidentSeed, record, record.longestWait, record.recovery)
	return record
}

func (r *incidentRun) isDown() bool {
	return time.Since(r.began) >= 0 && time.Since(r.began) < r.outage
}

func (r *incidentRun) newReplica(broken bool) *holdfast.Consumer {
	cfg := r.config
	cfg.Queue = queue
	cfg.Observer = holdfast.Observers()
	cfg.Handler = func(ctx context.Context, m *holdfast.Message) error {
		time.Sleep(time.Millisecond)
		err := r.answer(ctx, m, broken)
		r.mu.Lock()
		defer r.mu.Unlock()
		own := r.find(m.ID)
		own.done = err == nil
		own.doneAt = time.Since(r.began)
		if err != nil {
			own.failures++
		}
		return err
	}
	if r.sidecar {
		cfg.Sidecar.BrakeIsDefault = true
	}
	if r.healthCheck {
		cfg.HealthCheck = func(ctx context.Context) error { return r.answer(ctx, &holdfast.Message{}, broken) }
	}
	c, err := holdfast.NewConsumer(r.broker, cfg)
	if err != nil {
		r.Fatal(err)
	}
	return c
}

func (r *incidentRun) answer(ctx context.Context, m *holdfast.Message, broken bool) error {
	switch {
	case m.Type == badMessage:
		return cmp.Or(r.badErr, errNoTariff)
	case m.Type == ignoredMessage, !broken && !r.isDown():
		return nil
	case r.outageErr != nil:
		return r.outageErr(ctx, m.ID)
	}
	return errDatabaseDown
}

func (r *incidentRun) find(id string) *incidentMessage {
	index, _ := strconv.Atoi(id)
	return r.messages[index]
}

func (r *incidentRun) send(n int, kind string) {
	for range n {
		r.mu.Lock()
		m := &broker.Message{ID: strconv.Itoa(len(r.messages)), Type: kind}
		r.messages = append(r.messages, &incidentMessage{kind: kind, sent: time.Since(r.began)})
		r.mu.Unlock()
		if err := r.broker.Publish(r.Context(), broker.Target{Queue: queue}, m); err != nil {
			r.Error(err)
		}
	}
}

func (r *incidentRun) sendTraffic() {
	r.send(400, ignoredMessage)
	time.Sleep(time.Until(r.began))
	r.send(r.backlog, goodMessage)
	r.send(r.burst, badMessage)
	time.Sleep(r.idle)
	dice := rand.New(rand.NewPCG(incidentSeed, 0))
	every := cmp.Or(r.every, time.Second)
	for range r.traffic / every {
		switch draw := dice.Float64(); {
		case draw < r.ignored:
			r.send(1, ignoredMessage)
		case draw < r.ignored+r.bad:
			r.send(1, badMessage)
		default:
			r.send(1, goodMessage)
		}
		time.Sleep(every)
	}
}

func (r *incidentRun) record() (record incidentRecord) {
	for _, parked := range r.broker.Messages(queue + ".parked") {
		r.find(parked.Message.ID).parked = true
	}
	for _, m := range r.messages {
		record.failedCalls += m.failures
		record.mostFailures = max(record.mostFailures, m.failures)
		switch m.kind {
		case goodMessage:
			record.addGood(m, r.outage)
		case badMessage:
			record.addBad(m)
		}
	}
	return record
}

func (r *incidentRecord) addGood(m *incidentMessage, outage time.Duration) {
	switch late := m.doneAt - outage; {
	case m.parked:
		r.goodParked++
	case !m.done:
		r.goodLeft++
	case m.sent < outage:
		r.recovery = max(r.recovery, late)
	default:
		r.longestWait = max(r.longestWait, m.doneAt-m.sent)
	}
}

func (r *incidentRecord) addBad(m *incidentMessage) {
	r.bad++
	if m.parked {
		r.badParked++
	}
	if m.parked && m.failures == 5 {
		r.badParkedSoon++
	}
}
