package brokertest

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"reflect"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
)

// These cases check that a message's body, headers and properties survive each copy that Holdfast makes of it: for a
// retry, for a hold, for parking, and for a stamp (giving it back with failure headers, which the code calls a
// capture). The handlers park and fail are the suite's: they return holdfast.Park and a plain error.

var contentCases = []testCase{
	{name: "a_parked_message_is_what_was_published", run: parkedAsPublished},
	{name: "a_retried_message_is_what_was_published", run: retriedAsPublished, needs: all(delays)},
	{name: "a_held_message_is_what_was_published", run: heldAsPublished, needs: all(holds)},
	{name: "a_stamped_message_is_what_was_published", run: stampedAsPublished, needs: all(stamps)},
	{name: "no_headers_at_all", run: contentCase(&broker.Message{Body: []byte("a")})},
	{name: "an_empty_body", run: contentCase(&broker.Message{ID: "empty"}), requires: emptyBodies},
	{name: "the_largest_body", run: largestBody, serial: true, heavy: true},
	{name: "the_largest_headers_park_and_stop_nobody_else", run: largestHeaders, requires: fullHeaders},
	{name: "a_body_of_every_byte", run: contentCase(&broker.Message{Body: everyByte()})},
	{name: "headers_of_every_kind", run: headersOfEveryKind},
	{name: "text_beyond_ascii", run: contentCase(beyondASCII())},
}

// fullMessage returns a message with every property set, and with a header of each type that the broker carries. The
// values are arbitrary. The body begins like JSON but is not text, so a driver that decodes or escapes it is caught.
func (s *fixture) fullMessage() *broker.Message {
	return &broker.Message{
		Body: append([]byte("{\"body\": \"ü\"}\x00"), everyByte()...), Headers: maps.Clone(s.env.Headers), ID: newID("rich"),
		CorrelationID: "correlation-1", ReplyTo: "nobody", ContentType: "application/json",
		ContentEncoding: "identity", Type: "order.placed", AppID: "brokertest",
		Timestamp: time.Unix(1_700_000_000, 0).UTC(),
	}
}

func everyByte() []byte {
	all := make([]byte, 256)
	for i := range all {
		all[i] = byte(i)
	}
	return all
}

func beyondASCII() *broker.Message {
	return &broker.Message{
		Body: []byte("naïve – Ω – 漢字 – 🎈"), ID: "id-漢", CorrelationID: "Ω", ContentType: "text/plain; charset=utf-8",
		Type: "größe", AppID: "ünï", Headers: map[string]any{"text": "naïve – Ω – 漢字 – 🎈", broker.HeaderOrderingKey: "konto-ü"},
	}
}

// wantSame checks that got carries everything that want does. A broker and
// Holdfast may add headers; they may not change or lose one.
func (s *fixture) wantSame(where string, got, want *broker.Message) {
	s.Helper()
	if !bytes.Equal(got.Body, want.Body) {
		s.Errorf("%s: the body has %d bytes and is not the one of %d bytes that was published", where, len(got.Body), len(want.Body))
	}
	for name, value := range want.Headers {
		if has, ok := got.Headers[name]; !ok || !reflect.DeepEqual(has, value) {
			s.Errorf("%s: header %q is %T %.60v (%v), not %T %.60v", where, name, has, has, ok, value, value)
		}
	}
	gotProperties, wantProperties := properties(got), properties(want)
	if s.env.AssignsIDs && want.ID == "" {
		// Any id will do. If there is none, the placeholder fails the comparison and says what is missing.
		const idIndex = 0
		wantProperties[idIndex] = cmp.Or(got.ID, "an id from the driver")
	}
	if gotProperties != wantProperties {
		s.Errorf("%s: properties\n %+v, not\n %+v", where, gotProperties, wantProperties)
	}
	if !got.Timestamp.Equal(want.Timestamp) {
		s.Errorf("%s: timestamp %v, not %v", where, got.Timestamp, want.Timestamp)
	}
}

// wantSameTextHeaders checks that a later call of the handler sees the same text headers as the first. Unlike wantSame,
// it allows no added header to show there.
func (s *fixture) wantSameTextHeaders(later, first *broker.Message) {
	s.Helper()
	if got, want := later.TextHeaders(), first.TextHeaders(); !maps.Equal(got, want) {
		s.Errorf("a later call has the text headers %q, and the first had %q", got, want)
	}
}

// properties returns the text properties of m in a form that can be compared. The id is first.
func properties(m *broker.Message) [7]string {
	return [7]string{m.ID, m.CorrelationID, m.ReplyTo, m.ContentType, m.ContentEncoding, m.Type, m.AppID}
}

// contentCase returns a case that publishes and parks m. Both the handler's message and the parked copy must equal m.
func contentCase(m *broker.Message) func(*fixture) {
	return func(s *fixture) {
		s.env.Publish(s.T, s.queue, m)
		consumer := s.startConsumer(s.client, park)
		parked := s.awaitOneParked()
		s.wantSame("in the handler", &consumer.handlerCalls()[0].message, m)
		s.wantSame("parked", parked.Message, m)
		if want, keyed := m.Headers[broker.HeaderOrderingKey]; keyed && consumer.handlerCalls()[0].message.OrderingKey != want {
			s.Errorf("the handler's ordering key is %q, not %q", consumer.handlerCalls()[0].message.OrderingKey, want)
		}
		if len(m.Headers) == 0 {
			s.wantOnlyAdded(parked.Message)
		}
		consumer.stop()
	}
}

// wantOnlyAdded checks that a message without headers got none but those of
// Holdfast and of the broker.
func (s *fixture) wantOnlyAdded(m *broker.Message) {
	s.Helper()
	for name := range m.Headers {
		if !s.env.isAddedHeader(name) {
			s.Errorf("a header was added: %q", name)
		}
	}
}

func parkedAsPublished(s *fixture) { contentCase(s.fullMessage())(s) }

// largestBody checks that bodies of the broker's largest size (1 MiB if it has no limit) are parked intact, although
// their copies may have no room for failure headers. They must not block the next message at a prefetch of one. Each
// body repeats one letter, which selects what the handler returns. All three end up parked: at the handler's request,
// for lack of room, or after their last retry or their one allowed hold (Policy.Laps).
func largestBody(s *fixture) {
	size := cmp.Or(s.env.LargestBody, 1<<20)
	verdicts := map[byte]func(error) error{'p': holdfast.Park, 'h': holdfast.Hold, 'r': holdfast.Retry}
	for letter := range verdicts {
		s.env.Publish(s.T, s.queue, &broker.Message{Body: bytes.Repeat([]byte{letter}, size)})
	}
	s.publish("next")
	consumer := s.startConsumer(s.client, func(_ context.Context, m *holdfast.Message) error {
		if len(m.Body) == size {
			return verdicts[m.Body[0]](errFail)
		}
		return nil
	}, withPrefetch(1), withConcurrency(1), func(c *holdfast.ConsumerConfig) { c.Policy.Laps = 1 })
	for _, parked := range s.awaitParked(len(verdicts)) {
		body := parked.Message.Body
		intact := len(body) == size && bytes.Count(body, body[:1]) == size // one letter throughout
		if !intact {
			s.Errorf("a body of %d bytes is parked, and not one of those of %d bytes", len(body), size)
		}
	}
	consumer.awaitEvents(holdfast.EventDone, 1) // "next"
	consumer.stop()
	s.wantDepthsWithParked(len(verdicts)) // the source is empty, and this many are parked
}

// largestHeaders checks that messages whose headers leave no room for failure headers are parked, and that the others
// go on. Each driver decides which headers to omit, but the body must be intact.
func largestHeaders(s *fixture) {
	const good = 5
	n := len(s.env.LargestHeaders)
	missing := map[string]bool{} // the bodies that are yet to be found in the parked queue
	for i, headers := range s.env.LargestHeaders {
		body := fmt.Sprintf("bad-%d", i)
		missing[body] = true
		s.env.Publish(s.T, s.queue, &broker.Message{Body: []byte(body), Headers: headers})
	}
	s.publish(numbered("m", good)...)
	// parksBad parks the bodies that begin with "bad". If those stayed unsettled, they would fill the whole prefetch.
	consumer := s.startConsumer(s.client, parksBad, withPrefetch(n), withConcurrency(1))
	for _, m := range s.awaitParked(n) {
		delete(missing, string(m.Message.Body))
	}
	if len(missing) > 0 {
		s.Errorf("not parked as they were: %v", missing)
	}
	consumer.awaitCounters("the others are done", func(counters holdfast.Books) bool { return counters.Done == good })
	consumer.stop()
	s.wantDepthsWithParked(n)
}

func headersOfEveryKind(s *fixture) {
	if len(s.env.Headers) == 0 {
		s.Fatal("brokertest: Env.Headers is empty")
	}
	contentCase(&broker.Message{Body: []byte("a"), Headers: maps.Clone(s.env.Headers)})(s)
}

// retriedAsPublished checks the message at each attempt, and then its parked copy.
func retriedAsPublished(s *fixture) {
	m := s.fullMessage()
	s.env.Publish(s.T, s.queue, m)
	consumer := s.startConsumer(s.client, fail)
	parked := s.awaitOneParked()
	for _, call := range consumer.handlerCalls() {
		s.wantSame("in the handler", &call.message, m)
		s.wantSameTextHeaders(&call.message, &consumer.handlerCalls()[0].message)
	}
	s.wantSame("parked", parked.Message, m)
	consumer.stop()
}

// heldAsPublished checks the message after one hold, and then its parked copy.
func heldAsPublished(s *fixture) {
	m := s.fullMessage()
	s.env.Publish(s.T, s.queue, m)
	consumer := s.startConsumer(s.client, func(_ context.Context, m *holdfast.Message) error {
		if m.Lap == 0 {
			return holdfast.Hold(errFail)
		}
		return holdfast.Park(errFail)
	})
	parked := s.awaitOneParked()
	s.wantSame("after the hold", &consumer.awaitCalls(2)[1].message, m)
	s.wantSameTextHeaders(&consumer.handlerCalls()[1].message, &consumer.handlerCalls()[0].message)
	s.wantSame("parked", parked.Message, m)
	consumer.stop()
}

// stampedAsPublished gives a message back (FateRelease) with failure headers, and checks its next delivery. It calls
// the driver's session directly, without a consumer.
func stampedAsPublished(s *fixture) {
	m := s.fullMessage()
	session := s.consumeWithPrefetch(s.client, 1)
	s.env.Publish(s.T, s.queue, m)
	s.mustSettle(s.receive(session), broker.Settlement{Fate: broker.FateRelease, Capture: captureAtAttempt(s.queue, 1)})
	d := s.receive(session)
	s.wantSame("after the stamp", d.Message(), m)
	s.mustSettle(d, broker.Settlement{Fate: broker.FateDone})
}
