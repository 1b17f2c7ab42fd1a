package brokertest

import (
	"context"
	"maps"
	"reflect"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
)

// These cases check a responder: a consumer with ConsumerConfig.Answer, which sends its handler's reply to the
// request's ReplyTo address. A request that fails for good is parked: set aside for a person.

var responderCases = []testCase{
	{name: "a_reply_arrives", run: replyArrives, needs: all(replies)},
	{name: "a_reply_that_nobody_awaits_is_an_event", run: replyUnrouted, needs: all(replies)},
	{name: "a_reply_goes_only_where_the_responder_allows", run: replyForbidden, needs: all(replies)},
	{name: "no_reply_answers_nothing", run: noReply, needs: all(replies)},
	{name: "a_request_without_an_address_is_done", run: noAddress, needs: all(replies)},
	{name: "park_counts_as_a_retry", run: responderParks, needs: all(replies, delays)},
	{name: "a_parked_request_can_be_answered_later", run: answeredLater, needs: all(replies)},
}

// request publishes a request and returns the queue of its replies.
func (s *fixture) request(body string) string {
	s.Helper()
	address := s.env.NewQueue(s.T)
	s.env.Publish(s.T, s.queue, &broker.Message{
		Body: []byte(body), ReplyTo: address, CorrelationID: "correlation-" + body,
	})
	return address
}

// respond starts a responder that may reply to any address.
func (s *fixture) respond(h func(ctx context.Context, m *holdfast.Message) (*holdfast.Reply, error)) *testConsumer {
	s.Helper()
	return s.respondTo("*", h)
}

// respondTo starts a responder that may reply only to addresses that match allowed.
func (s *fixture) respondTo(allowed string, h func(ctx context.Context, m *holdfast.Message) (*holdfast.Reply, error)) *testConsumer {
	s.Helper()
	consumer := &testConsumer{fixture: s, done: make(chan struct{})}
	c, err := holdfast.NewConsumer(s.client, holdfast.ConsumerConfig{
		Queue: s.queue, Policy: policy(), Observer: consumer, ReplyTo: []string{allowed},
		Answer: func(ctx context.Context, m *holdfast.Message) (*holdfast.Reply, error) {
			consumer.recordCall(m)
			return h(ctx, m)
		},
	})
	s.must(err)
	consumer.start(c)
	return consumer
}

func echo(_ context.Context, m *holdfast.Message) (*holdfast.Reply, error) {
	return &holdfast.Reply{Body: append([]byte("re: "), m.Body...), ContentType: "text/plain", Type: "answer"}, nil
}

// wantReply checks that the only message at address is echo's reply to the request with this body, and returns it.
func (s *fixture) wantReply(address, body string) *broker.Message {
	s.Helper()
	s.eventually("the reply is there", func() bool { return s.depth(address) > 0 })
	list := s.browse(address)
	m := list[0].Message
	if len(list) != 1 || string(m.Body) != "re: "+body || m.CorrelationID != "correlation-"+body {
		s.Errorf("%d replies, %q, correlation id %q", len(list), m.Body, m.CorrelationID)
	}
	return m
}

// replyArrives checks that a reply arrives with its body, correlation id, properties and headers.
func replyArrives(s *fixture) {
	address := s.request("a")
	consumer := s.respond(func(ctx context.Context, m *holdfast.Message) (*holdfast.Reply, error) {
		reply, err := echo(ctx, m)
		reply.Headers = maps.Clone(s.env.Headers)
		return reply, err
	})
	consumer.awaitEvents(holdfast.EventDone, 1)
	m := s.wantReply(address, "a")
	if m.ContentType != "text/plain" || m.Type != "answer" {
		s.Errorf("content type %q, type %q", m.ContentType, m.Type)
	}
	for name, value := range s.env.Headers {
		if !reflect.DeepEqual(m.Headers[name], value) {
			s.Errorf("header %q is %v, not %v", name, m.Headers[name], value)
		}
	}
	consumer.stop()
	s.wantEndWithParked(0)
}

// replyUnrouted checks that a reply to a missing queue is reported as lost, and that its request is done.
func replyUnrouted(s *fixture) {
	s.env.Publish(s.T, s.queue, &broker.Message{Body: []byte("a"), ReplyTo: s.queue + "-nobody", CorrelationID: "1"})
	consumer := s.respond(echo)
	consumer.awaitEvents(holdfast.EventReplyLost, 1)
	consumer.awaitEvents(holdfast.EventDone, 1)
	if counters := consumer.stop(); counters.Done != 1 || counters.Received != 1 {
		s.Errorf("counters %+v", counters)
	}
	s.wantEndWithParked(0)
}

// replyForbidden checks that a request with a forbidden address is parked without a reply. The sender chooses that
// address, and must not be able to reach any queue that way.
func replyForbidden(s *fixture) {
	address := s.request("a")
	consumer := s.respondTo(address+"-other", echo)
	s.awaitOneParked()
	consumer.stop()
	if n := s.depth(address); n != 0 {
		s.Errorf("%d replies are where none may go", n)
	}
	s.wantEndWithParked(1)
}

// noReply checks that a nil reply sends nothing, and that its request is done.
func noReply(s *fixture) {
	address := s.request("a")
	consumer := s.respond(func(context.Context, *holdfast.Message) (*holdfast.Reply, error) { return nil, nil })
	consumer.awaitEvents(holdfast.EventDone, 1)
	consumer.stop()
	if n := s.depth(address); n != 0 {
		s.Errorf("%d replies", n)
	}
	s.wantEndWithParked(0)
}

// noAddress checks that a request without ReplyTo is done, and that its reply is reported as lost.
func noAddress(s *fixture) {
	s.publish("a")
	consumer := s.respond(echo)
	consumer.awaitEvents(holdfast.EventReplyLost, 1)
	consumer.awaitEvents(holdfast.EventDone, 1)
	consumer.stop()
	s.wantEndWithParked(0)
}

// responderParks checks that a responder treats holdfast.Park as a retry, because a caller is waiting for the reply.
func responderParks(s *fixture) {
	address := s.request("a")
	n := 0
	consumer := s.respond(func(ctx context.Context, m *holdfast.Message) (*holdfast.Reply, error) {
		n++ // one handler at a time
		if n == 1 {
			return nil, holdfast.Park(errFail)
		}
		return echo(ctx, m)
	})
	consumer.awaitEvents(holdfast.EventParkIgnored, 1)
	consumer.awaitEvents(holdfast.EventDone, 1)
	if calls := consumer.handlerCalls(); len(calls) != 2 || calls[1].message.Attempt != 2 {
		s.Errorf("%d calls", len(calls))
	}
	s.wantReply(address, "a")
	consumer.stop()
	s.wantEndWithParked(0)
}

// answeredLater checks that a parked request keeps its address, and that a scan of the parked queue can answer it.
func answeredLater(s *fixture) {
	address := s.request("a")
	consumer := s.respond(func(context.Context, *holdfast.Message) (*holdfast.Reply, error) { return nil, errFail })
	m := s.awaitOneParked()
	s.wantReason(m, broker.ReasonExhausted)
	if m.Message.ReplyTo != address || m.Message.CorrelationID != "correlation-a" {
		s.Errorf("reply-to %q, correlation id %q", m.Message.ReplyTo, m.Message.CorrelationID)
	}
	consumer.stop()
	scanned := s.scan(s.env.Parked(s.queue), broker.SiftOptions{}, func(*broker.Stored) broker.Action {
		return broker.Action{Verb: broker.VerbReply, Reply: &broker.Reply{Body: []byte("re: a")}}
	})
	if scanned.Replied != 1 {
		s.Errorf("scanned %+v", scanned)
	}
	s.wantReply(address, "a")
	s.wantEndWithParked(0)
}
