package jetstream_test

import (
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/jetstream"
	"github.com/holdfast-mq/holdfast/test/natsserver"
)

// TestFullDisk: a stream whose disk was full answers no publish until its server is
// restarted. What needs a copy waits for that, and nothing else does.
func TestFullDisk(t *testing.T) {
	t.Parallel()
	server := natsserver.Start(t)
	p := testEnvAt(t, server.URL())
	queue := p.queue()
	b := p.open(func(c *jetstream.Config) { c.CallTimeout = time.Second })
	s := p.consuming(b, queue, 10)
	p.publish("bad", "good", "next")
	list := p.receives(s, "bad", "good", "next")
	server.FillDisk(t, true)
	wantErr(t, p.settle(list[0], parked(list[0])), broker.ErrRefused, parkedStream, "restart nats-server")
	server.FillDisk(t, false)
	wantErr(t, p.settle(list[0], parked(list[0])), broker.ErrRefused, parkedStream)
	p.must(s.Err())
	p.mustSettle(list[1], done)
	p.mustSettle(list[2], done)
	found, err := b.Survey(p.ctx(), []string{queue})
	p.must(err)
	if told := strings.Join(found.Trouble, "\n"); !strings.Contains(told, "stream "+parkedStream) || !strings.Contains(told, "restart nats-server") {
		t.Errorf("the survey says %q", told)
	}

	server.Restart(t)
	p.connect()
	_ = p.awaitEnd(s, patience)
	s = p.consuming(b, queue, 10)
	d := p.receives(s, "bad")[0]
	p.mustSettle(d, parked(d))
	p.wantStored(parkedStream, 1)
}

// TestFullStore: what comes due while the server has no room for it is not moved by the
// server, not even once there is room. A session does it.
func TestFullStore(t *testing.T) {
	t.Parallel()
	p := testEnvAt(t, runServer(t, func(o *server.Options) { o.JetStreamMaxStore = 1 << 20 }).ClientURL())
	queue := p.queue()
	b := p.open()
	rung := 5 * time.Second // there is no room by then
	s := p.session(b, broker.Subscription{Queue: queue, Rungs: []time.Duration{rung}, Hold: time.Minute})
	p.must(s.Consume(p.ctx(), 10))
	p.publish("late")
	d := p.receives(s, "late")[0]
	p.mustSettle(d, delayed(d, rung))
	overdue := time.Now().Add(rung + 6*time.Second)
	p.stream("BALLAST")
	p.eventually("there is no room", func() bool {
		_, err := p.js.Publish(p.ctx(), "ballast.in", make([]byte, 50<<10))
		return err != nil
	})
	p.eventually("it is overdue", func() bool { return time.Now().After(overdue) })
	p.wantStored(workStream, 1)
	p.must(p.js.DeleteStream(p.ctx(), "BALLAST"))
	p.must(s.Close(p.ctx()))
	p.receives(p.consuming(b, queue, 10), "late")
}
