//go:build slow

package rabbitmq_test

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/testenv"
)

// longCapture returns the failure headers of a first failure with long texts.
func longCapture(d broker.Delivery) *broker.Capture {
	c := capture(d)
	c.Error, c.Cause, c.FirstError = strings.Repeat("e", 2<<10), strings.Repeat("c", 2<<10), strings.Repeat("f", 512)
	c.Reason, c.Failures = broker.ReasonVerdict, 1
	return c
}

// TestParkWhateverTheBrokerTook parks messages whose headers are as large as the
// broker takes them, and those whose headers cannot be cut, since their names or
// their depth take the room.
func TestParkWhateverTheBrokerTook(t *testing.T) {
	t.Parallel()
	eachSource(t, func(p *fixture, _ string) {
		names := amqp.Table{}
		for i := range 125_000 / 250 {
			names[fmt.Sprintf("%03d%s", i, strings.Repeat("n", 240))] = ""
		}
		var deep any = strings.Repeat("d", 125_000)
		for range 30 {
			deep = amqp.Table{"in": deep}
		}
		s := p.session(p.open(), broker.Subscription{Queue: "orders"})
		p.consume(s, 1)
		for name, headers := range map[string]amqp.Table{
			"names":        names,
			"a value":      {"v": strings.Repeat("v", 130_500)},
			"a deep table": {"deep": deep, "short": "kept"},
		} {
			got := p.park(s, amqp.Publishing{Headers: headers, Body: []byte(name)})
			if cut, _ := got.Headers["x-holdfast-cut"].(string); cut == "" {
				p.Errorf("%s: nothing says that headers were cut", name)
			}
		}
		if err := s.Err(); err != nil {
			p.Errorf("the session ended: %v", err)
		}
	})
}

// park publishes m, parks it, and returns what was parked.
func (p *fixture) park(s broker.Session, m amqp.Publishing) amqp.Delivery {
	p.Helper()
	p.publish(defaultExchange, "orders", m)
	d := p.receive(s)
	p.mustSettle(d, broker.Settlement{Fate: broker.FatePark, Capture: longCapture(d)})
	got := p.get("orders.parked")
	if !bytes.Equal(got.Body, m.Body) {
		p.Errorf("the body is another: %d bytes of %d", len(got.Body), len(m.Body))
	}
	if text, _ := got.Headers[broker.HeaderError].(string); text == "" || got.Headers[broker.HeaderReason] != "verdict" {
		p.Errorf("nobody can say why it is there: %.20q", text)
	}
	return got
}

// TestParkTheLargestBody uses the limit that each broker comes with. Not parallel:
// that is 128 MiB on RabbitMQ 3.10.
func TestParkTheLargestBody(t *testing.T) {
	each(t, func(t *testing.T, r testenv.RabbitMQ) {
		p := newFixture(t, r)
		p.declareWith("orders", quorum)
		largest := 16 << 20
		if r.Name == "rabbitmq3" {
			largest = 128 << 20
		}
		s := p.session(p.open(), broker.Subscription{Queue: "orders"})
		p.consume(s, 1)
		p.park(s, amqp.Publishing{Body: bytes.Repeat([]byte("0123456789abcdef"), largest/16)})
	})
}

// A reply that is too large can never be sent: that is the handler's failure and
// no reason to ask the broker again.
func TestReplyThatIsTooLarge(t *testing.T) {
	each(t, func(t *testing.T, r testenv.RabbitMQ) {
		p := newFixture(t, r)
		p.declare("orders")
		p.setMaxMessage(1000)
		s := p.session(p.open(), broker.Subscription{Queue: "orders", Replies: true, ReplyTo: []string{"answers"}})
		p.consume(s, 1)
		p.publish(defaultExchange, "orders", amqp.Publishing{ReplyTo: "answers"})
		err := p.settle(p.receive(s), broker.Settlement{Fate: broker.FateDone, Reply: &broker.Reply{Body: make([]byte, 1001)}})
		if !errors.Is(err, broker.ErrUnsupported) || s.Err() != nil {
			t.Errorf("%v, session: %v", err, s.Err())
		}
	})
}

// TestParkOnceALimitIsGone: RabbitMQ 3 goes on refusing what comes over a channel on which a quorum queue was full once,
// after the policy that limited it is gone.
func TestParkOnceALimitIsGone(t *testing.T) {
	t.Parallel()
	each(t, func(t *testing.T, r testenv.RabbitMQ) {
		p := newFixture(t, r)
		p.declare("orders")
		p.broker.Ctl(p, "set_policy", "-p", p.vhost(), "limit", "parked$", `{"max-length": 1, "overflow": "reject-publish"}`)
		s := p.session(p.open(), broker.Subscription{Queue: "orders"})
		p.consume(s, 1)
		for err := error(nil); err == nil; {
			p.publish(defaultExchange, "orders", amqp.Publishing{Body: []byte("a")})
			d := p.receive(s)
			park := broker.Settlement{Fate: broker.FatePark, Capture: capture(d)}
			if err = p.settle(d, park); err != nil {
				wantErr(t, err, broker.ErrRefused, "full")
				p.broker.Ctl(p, "clear_policy", "-p", p.vhost(), "limit")
				testenv.Eventually(t, waitTimeout, "the next try", func() bool { return p.settle(d, park) == nil })
			}
		}
	})
}
