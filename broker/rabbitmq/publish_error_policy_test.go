package rabbitmq

import (
	"errors"
	"net"
	"strconv"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/rabbitmq/internal/wire"
)

// When the broker closes the channel, all messages before the newest possible cause have an unknown outcome.
func TestOutletErrorPolicy(t *testing.T) {
	t.Parallel()
	const no = "ACCESS_REFUSED - access to "
	flight := func(keys ...string) (list []pendingConfirm) {
		for _, key := range keys {
			size, _ := strconv.Atoi(key) // 0 for those that are no number
			list = append(list, pendingConfirm{request: &publishRequest{key: key, msg: amqp.Publishing{Body: make([]byte, size)}}})
		}
		return list
	}
	for name, c := range map[string]struct {
		code   int
		reason string
		keys   []string
		want   []error
	}{
		"an_exchange_that_is_gone": {
			amqp.NotFound, "NOT_FOUND - no exchange 'e' in vhost '/'",
			[]string{"a", "b", "c"},
			[]error{broker.ErrUnknown, broker.ErrUnknown, broker.ErrMissing},
		},
		"one_that_is_alone": {amqp.NotFound, "NOT_FOUND - no exchange", []string{"a"}, []error{broker.ErrMissing}},
		"a_grant": {
			amqp.AccessRefused, no + "exchange 'e' in vhost '/' refused for user 'u'",
			[]string{"a", "b"},
			[]error{broker.ErrUnknown, broker.ErrPermission},
		},
		"an_internal_exchange": {
			amqp.AccessRefused, "ACCESS_REFUSED - cannot publish to internal exchange 'e' in vhost '/'",
			[]string{"a"},
			[]error{broker.ErrPermission},
		},
		"a_topic": {
			amqp.AccessRefused, no + "topic 'b' in exchange 'e' in vhost '/' refused for user 'u'",
			[]string{"a", "b", "b", "c"},
			[]error{broker.ErrUnknown, broker.ErrUnknown, broker.ErrPermission, broker.ErrClosed},
		},
		"a_long_topic": {
			amqp.AccessRefused, no + "topic 'long.lo...",
			[]string{"a", "long.long", "c"},
			[]error{broker.ErrUnknown, broker.ErrPermission, broker.ErrClosed},
		},
		"a_size": {
			amqp.PreconditionFailed, "PRECONDITION_FAILED - message size 9 is larger than configured max size 8",
			[]string{"7", "9", "1"},
			[]error{broker.ErrUnknown, broker.ErrConfig, broker.ErrClosed},
		},
		"a_topic_of_nobody": {
			amqp.AccessRefused, no + "topic 'z' in exchange 'e' in vhost '/' refused for user 'u'",
			[]string{"a", "b"},
			[]error{broker.ErrUnknown, broker.ErrUnknown},
		},
		"anything_else": {amqp.PreconditionFailed, "PRECONDITION_FAILED", []string{"a"}, []error{broker.ErrUnknown}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := outletErrorPolicy{"e"}
			why := s.classifyClose(&amqp.Error{Code: c.code, Reason: c.reason, Server: true})
			for i, err := range unconfirmedOutcomes(flight(c.keys...), why) {
				if !errors.Is(err, c.want[i]) {
					t.Errorf("message %d: %v, not %v", i, err, c.want[i])
				}
			}
		})
	}
}

// A session's copies are unknown whatever the broker said: their originals stay.
func TestCopyErrorPolicy(t *testing.T) {
	t.Parallel()
	for _, code := range []int{amqp.NotFound, amqp.AccessRefused, amqp.PreconditionFailed} {
		why := copyErrorPolicy{}.classifyClose(&amqp.Error{Code: code, Reason: "no", Server: true})
		if err := unconfirmedOutcomes([]pendingConfirm{{request: &publishRequest{}}}, why)[0]; !errors.Is(err, broker.ErrUnknown) {
			t.Errorf("%d: %v", code, err)
		}
	}
}

// A message that the broker finds too large is refused alone, and everything
// beside it is stored: by a session whatever was sent before it, by an outlet only
// what came after, since that was certainly never read.
func TestPublisherContinuesAfterAnOversizedMessage(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		ending errorPolicy
		large  int // which of the three
		class  error
	}{
		"a copy behind others":        {copyErrorPolicy{}, 2, broker.ErrRefused},
		"a copy before others":        {copyErrorPolicy{}, 0, broker.ErrRefused},
		"an outlet's, before others":  {outletErrorPolicy{"e"}, 0, broker.ErrConfig},
		"an outlet's, between others": {outletErrorPolicy{"e"}, 1, broker.ErrConfig},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := startPublishingFor(t, c.ending)
			told := make([]chan error, 3)
			for i := range told {
				told[i] = make(chan error, 1)
				size := 10
				if i == c.large {
					size = 200
				}
				p.publish(&publishRequest{msg: amqp.Publishing{Headers: amqp.Table{}, Body: make([]byte, size)}, done: func(err error) { told[i] <- err }})
				await(t, p.fake.grown)
			}
			p.closeChannel(&amqp.Error{Code: amqp.PreconditionFailed, Server: true, Reason: "PRECONDITION_FAILED - message size 200 is larger than configured max size 100"})
			if err := await(t, told[c.large]); !errors.Is(err, c.class) || !strings.Contains(err.Error(), "max_message_size") {
				t.Errorf("the large one: %v", err)
			}
			for i, others := range told {
				if i == c.large {
					continue
				}
				// There is no other channel here to send them on.
				want := broker.ErrClosed
				if i < c.large && !c.ending.mayResend() {
					want = broker.ErrUnknown
				}
				if err := await(t, others); !errors.Is(err, want) {
					t.Errorf("message %d: %v, want %v", i, err, want)
				}
			}
		})
	}
}

// A finished publisher ends when all that it took over has an outcome, and
// takes no more.
func TestPublisherThatIsFinished(t *testing.T) {
	t.Parallel()
	p := startPublishing(t)
	p.send(2)
	p.finish()
	outcome := make(chan error, 1)
	p.publish(&publishRequest{msg: amqp.Publishing{Headers: amqp.Table{}}, done: func(err error) { outcome <- err }})
	if err := await(t, outcome); !errors.Is(err, broker.ErrClosed) {
		t.Errorf("a late one: %v", err)
	}
	select {
	case <-p.exited:
		t.Error("it ended before the confirms")
	default:
	}
	p.sendConfirm(0, true)
	p.sendConfirm(1, true)
	p.want(nil, nil)
	await(t, p.exited)
	if p.abandoned != 0 {
		t.Errorf("%d were cut off", p.abandoned)
	}
}

// What fills the window alone is sent alone.
func TestPublisherSendsALargeOneAlone(t *testing.T) {
	t.Parallel()
	p := startPublishing(t)
	outcomes := make(chan error, 3)
	p.publisher.mu.Lock() // so that it finds all of them at once
	for _, size := range []int{1, confirmWindowBytes + 1, 1} {
		p.queue = append(p.queue, &publishRequest{
			msg:  amqp.Publishing{Headers: amqp.Table{}, Body: make([]byte, size)},
			done: func(err error) { outcomes <- err },
		})
	}
	p.publisher.mu.Unlock()
	p.wakeUp()
	for i := range 3 {
		await(t, p.fake.grown)
		p.sendConfirm(i, true)
	}
	for range 3 {
		if err := await(t, outcomes); err != nil {
			t.Error(err)
		}
	}
	if beside := p.fake.beside; beside[1] != 0 || beside[2] != 0 {
		t.Errorf("so many were under way when each was sent: %v", beside)
	}
}

// A confirm that does not come ends the outlet and leaves the connection to the
// others; a session gives up the connection.
func TestLateConfirms(t *testing.T) {
	t.Parallel()
	for _, e := range []errorPolicy{outletErrorPolicy{"e"}, copyErrorPolicy{}} {
		p := startPublishingFor(t, e)
		c, theirs := net.Pipe()
		defer theirs.Close()
		p.channel.conn.sock = wire.NewSocket(c)
		p.conn.Store(p.channel.conn)
		p.send(1)
		e.onConfirmTimeout(p.publisher)
		if _, ends := e.(outletErrorPolicy); !ends {
			if err := p.channel.conn.lostErr(); !errors.Is(err, broker.ErrUnknown) {
				t.Errorf("a session's connection: %v", err)
			}
			continue
		}
		p.want(broker.ErrUnknown)
		if err := await(t, p.failed); !errors.Is(err, broker.ErrUnknown) {
			t.Errorf("the outlet ended with %v", err)
		}
		if err := p.conn.Load().lostErr(); err != nil {
			t.Errorf("the connection is lost: %v", err)
		}
	}
}
