package brokertest

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
)

// These cases check that no kind of handler failure harms the consumer. The message is parked (set aside for a person)
// with valid failure headers, called its capture, and the next message is handled.

var failureCases = []testCase{
	failureCase("a_panic_with_an_error", "the suite says no", func(context.Context, *holdfast.Message) error { panic(errFail) }),
	failureCase("a_panic_with_text", "just text", func(context.Context, *holdfast.Message) error { panic("just text") }),
	failureCase("a_panic_with_nil", "panic", func(context.Context, *holdfast.Message) error { panic(nil) }),
	failureCase("a_panic_of_the_runtime", "nil map", func(context.Context, *holdfast.Message) error { writeToNilMap(); return nil }),
	failureCase("an_error_without_text", "", returning(errors.New(""))),
	failureCase("an_error_that_is_a_nil_pointer", "", returning((*brokenError)(nil))),
	failureCase("an_error_whose_text_panics", "", returning(&brokenError{})),
	failureCase("errors_joined", "the suite says no", returning(errors.Join(errFail, errFail))),
	failureCase("an_error_of_300_KB", "long", returning(errors.New("long"+strings.Repeat("x", 300<<10)))),
	failureCase("an_error_that_is_no_text", "", returning(errors.New("\xff\xfe\x00"))),
	failureCase("a_wrapped_context_error", "canceled", returning(fmt.Errorf("call: %w", context.Canceled))),
	failureCase("a_handler_that_ends_its_goroutine", "goroutine", func(context.Context, *holdfast.Message) error { runtime.Goexit(); return nil }),
	{name: "a_malformed_body_parks_as_it_is", run: malformed},
	{name: "a_verdict_deep_inside_counts", run: deepVerdict},
}

func returning(err error) holdfast.Handler {
	return func(context.Context, *holdfast.Message) error { return err }
}

// brokenError panics when it is asked for its text.
type brokenError struct{ text string }

func (e *brokenError) Error() string {
	if e.text == "" {
		panic("no text")
	}
	return e.text
}

func writeToNilMap() {
	var m map[string]int
	m["a"] = 1 //nolint:staticcheck // the panic of a nil map is intended
}

// failureCase returns a case in which h fails one message, without retries. The parked error must contain text, and be
// at most 8 KiB long.
func failureCase(name, text string, h holdfast.Handler) testCase {
	return testCase{name: name + "_parks_like_any_other", run: func(s *fixture) {
		s.publish("bad", "good")
		consumer := s.startConsumer(s.client, func(ctx context.Context, m *holdfast.Message) error {
			if string(m.Body) == "good" {
				return nil
			}
			return h(ctx, m)
		}, func(c *holdfast.ConsumerConfig) { c.Policy.Ladder = []time.Duration{} }) // an empty backoff: no retries
		m := s.awaitOneParked()
		consumer.awaitEvents(holdfast.EventDone, 1)
		c := m.Capture
		if c == nil || c.Reason != broker.ReasonExhausted || !strings.Contains(c.Error, text) || len(c.Error) > 8<<10 {
			s.Errorf("capture %.300v (%v)", c, m.CaptureErr)
		}
		consumer.stop()
		s.wantDepthsWithParked(1)
	}}
}

// malformed checks that a body that cannot be decoded is parked unchanged, at its first attempt.
func malformed(s *fixture) {
	const body = "{\"half\": \x00\xff"
	s.publish(body)
	h := holdfast.JSON(func(context.Context, map[string]int, *holdfast.Message) error { return nil })
	consumer := s.startConsumer(s.client, h)
	m := s.awaitOneParked()
	s.wantReason(m, broker.ReasonMalformed)
	if string(m.Message.Body) != body || m.Capture.Attempt != 1 {
		s.Errorf("parked %q after attempt %d", m.Message.Body, m.Capture.Attempt)
	}
	consumer.stop()
	s.wantDepthsWithParked(1)
}

// deepVerdict checks that holdfast.Park counts even inside wrapped and joined errors.
func deepVerdict(s *fixture) {
	s.publish("a")
	consumer := s.startConsumer(s.client, returning(fmt.Errorf("billing: %w", errors.Join(errors.New("x"), holdfast.Park(errFail)))))
	s.wantReason(s.awaitOneParked(), broker.ReasonVerdict)
	consumer.stop()
	s.wantDepthsWithParked(1)
}
