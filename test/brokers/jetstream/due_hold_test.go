package jetstream_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	natsjs "github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/jetstream"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
	"github.com/holdfast-mq/holdfast/test/support/natsserver"
)

// The server first collects all scheduled messages that are due, and then stores their copies one by one, without another
// look. After a restart, a held message thus waits behind a crowd of others for its copy, while it is still in its hold.
// Each rival tries to move a message in that moment.
func TestHoldThatTheServerIsMovingReturnsOnce(t *testing.T) {
	t.Parallel()
	const hold = 3 * time.Second
	server := natsserver.Start(t)
	p := testEnvAt(t, server.URL())
	sub := func(queue string) broker.Subscription {
		return broker.Subscription{Queue: queue, Rungs: rungs, Hold: hold}
	}
	copyTo := func(s broker.Sifter, from, to string) {
		_, err := s.Sift(p.ctx(), from+".hold", broker.SiftOptions{}, func(context.Context, *broker.Stored) (broker.Action, error) {
			return broker.Action{Verb: broker.VerbCopy, Target: broker.Target{Queue: to}}, nil
		})
		p.must(err)
	}
	rivals := map[string]func(b *jetstream.Broker, queue string){
		"session":   func(b *jetstream.Broker, queue string) { p.session(b, sub(queue)) },
		"resume":    func(b *jetstream.Broker, queue string) { copyTo(b, queue, queue) },
		"edit":      func(b *jetstream.Broker, queue string) { copyTo(sift.EditingSifter{Sifter: b}, queue, queue) },
		"idle":      func(*jetstream.Broker, string) {},
		"elsewhere": func(b *jetstream.Broker, queue string) { copyTo(b, queue, "ORDERS/idle") },
	}

	p.stream("ORDERS")
	b := p.open()
	sessions, deliveries := map[string]broker.Session{}, map[string]broker.Delivery{}
	for name := range rivals {
		p.consumer("ORDERS", name, func(c *natsjs.ConsumerConfig) { c.FilterSubject = "orders." + name })
		sessions[name] = p.session(b, sub("ORDERS/"+name))
		p.must(sessions[name].Consume(p.ctx(), 1))
		p.send("orders."+name, name)
		deliveries[name] = p.receive(sessions[name])
		p.must(sessions[name].Pause(p.ctx()))
	}
	p.scheduleCrowd(time.Now().Add(hold))
	for name, d := range deliveries {
		p.mustSettle(d, held(d))
		p.must(sessions[name].Close(p.ctx()))
	}
	overdue := time.Now().Add(hold + 6*time.Second)
	server.Kill(t)
	p.eventually("the holds are overdue", func() bool { return time.Now().After(overdue) })
	server.Restart(t)
	p.connect()
	b = p.open()
	p.eventually("the server has begun", func() bool { return p.countUnder(crowdTarget) > 0 })
	var all sync.WaitGroup
	for name, rival := range rivals {
		all.Go(func() { rival(b, "ORDERS/"+name) })
	}
	all.Wait()

	p.eventually("the server has finished", func() bool { return p.countUnder("holdfast.wait.>") == 0 })
	p.scheduleOne("last", time.Now()) // its move begins only after the earlier ones have ended
	p.eventually("no move is under way", func() bool { return p.countUnder("holdfast.wait.>") == 0 })
	for name := range rivals {
		if n := p.countUnder("holdfast.back.ORDERS." + name); n != 1 {
			t.Errorf("%s: %d messages have returned, want 1", name, n)
		}
	}
}

const crowdTarget = "holdfast.back.OTHER.crowd"

// scheduleCrowd schedules messages of another queue, which take the server a while to move.
func (p *testEnv) scheduleCrowd(due time.Time) {
	for i := range 4000 {
		p.must(p.conn.PublishMsg(crowdMessage(fmt.Sprint(i), due)))
	}
	p.scheduleOne("end", due)
}

func (p *testEnv) scheduleOne(id string, due time.Time) {
	_, err := p.js.PublishMsg(p.ctx(), crowdMessage(id, due))
	p.must(err)
}

func crowdMessage(id string, due time.Time) *nats.Msg {
	return &nats.Msg{Subject: "holdfast.wait.OTHER.crowd.retry." + id, Header: nats.Header{
		"Nats-Schedule": {"@at " + due.UTC().Format(time.RFC3339Nano)}, "Nats-Schedule-Target": {crowdTarget},
	}}
}

// countUnder counts the messages of the work stream that match a subject.
func (p *testEnv) countUnder(subject string) (n uint64) {
	s, err := p.js.Stream(p.ctx(), workStream)
	p.must(err)
	info, err := s.Info(p.ctx(), natsjs.WithSubjectFilter(subject))
	p.must(err)
	for _, messages := range info.State.Subjects {
		n += messages
	}
	return n
}
