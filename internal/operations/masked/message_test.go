package masked

import (
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/message/formats"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/triage"
)

const (
	order   = `{"name":"Lindgren"}`
	failure = "no account for Lindgren"
)

var rules = redact.New([]string{"x-customer"}, []string{"name"})

func stored(body string, headers map[string]any) *broker.Stored {
	return &broker.Stored{Message: &broker.Message{Body: []byte(body), Headers: headers}}
}

func everything(m *broker.Stored) string {
	shown := Of(rules, m)
	return fmt.Sprintf("%s %s %s %v", shown.Failure(), shown.Stored().Message.Body, shown.Headers, shown.Entry(triage.NewEntry(m, triage.Detail{})))
}

func TestOf_masks_errors_wherever_libraries_keep_them(t *testing.T) {
	all := []*broker.Stored{
		stored(`{"requestPayload":`+order+`,"responsePayload":{"errorMessage":"`+failure+`","stackTrace":["at Lindgren"]}}`, nil),
		stored(`{"message":`+order+`,"exceptions":[{"data":{},"message":"`+failure+`"}]}`, nil),
		stored(order, map[string]any{"x-error": failure + ` in {'name': 'Lindgren'}`}),
		stored(order, map[string]any{"x-error": failure, "springDeserializerExceptionValue": []byte("\xac\xed\x00 Lindgren")}),
		stored(order, map[string]any{"rascal": map[string]any{"error": map[string]any{"message": failure}}}),
		stored("{}", map[string]any{"x-error": failure, "x-customer": "Lindgren"}),
		stored("{}", map[string]any{"x-error": failure, "baggage": "for=account,x-customer=Lindgren"}),
		stored("{}", map[string]any{"x-error": failure, "kwargsrepr": "{'kind': 'account', 'name': 'Lindgren'}"}),
	}
	for _, name := range []string{
		"x-why", "x-exception-stacktrace", "kafka_dlt-exception-message", "__connect.errors.exception.message", "MT-Fault-Message", "dead-letter-reason",
		"NServiceBus.ExceptionInfo.Message", "rbs2-error-details", "reason_poisoned", "ErrorMessage", "lastError", broker.HeaderCause,
	} {
		all = append(all, stored(order, map[string]any{name: failure}), stored(order, map[string]any{name: []byte(failure)}))
	}
	for _, m := range all {
		m.Message.Formats = &formats.Formats{Headers: dlqformat.Custom{Error: []string{"x-why"}}}
		before := fmt.Sprint(*m.Message)
		if got := everything(m); strings.Contains(got, "Lindgren") || !strings.Contains(got, "no account for (hidden)") {
			t.Errorf("%s %s is shown as %s", m.Message.Body, m.Message.Headers, got)
		}
		if fmt.Sprint(*m.Message) != before {
			t.Errorf("the original has changed to %v", m.Message)
		}
	}
}

func TestOf_leaves_data_that_equals_a_hidden_value(t *testing.T) {
	shown := Of(rules, stored(`{"name":"Paris","error":"none","default_city":"Paris"}`, map[string]any{"referrer": "Paris"}))
	if got := fmt.Sprintf("%s %v", shown.Body().Text, shown.Headers); strings.Count(got, "Paris") != 2 {
		t.Error(got)
	}
}

func TestOf_hides_what_could_tell_of_a_former_value(t *testing.T) {
	m := stored(`{"name":"Berg"}`, map[string]any{broker.HeaderEdited: "body"})
	m.Capture = &broker.Capture{Reason: broker.ReasonExhausted, Error: "timeout", FirstError: failure, ErrorSHA256: "5eed"}
	m.Capture.Each(func(name string, value any) { m.Message.Headers[name] = value })
	if got := everything(m); strings.Contains(got, "Lindgren") || strings.Contains(got, "5eed") || !strings.Contains(got, "timeout") {
		t.Error(got)
	}
}

func TestOf_hides_an_error_in_a_binary_wrapper(t *testing.T) {
	if got := everything(stored("\x83\xa4name\xa8Lindgren\xa5error\xabno Lindgren\xa2to\xa4Oslo", nil)); strings.Contains(got, "Lindgren") || !strings.Contains(got, "Oslo") {
		t.Error(got)
	}
}

func TestOf_masks_both_versions_of_an_edit_alike(t *testing.T) {
	const untouched = `"esc":"https:\/\/u:hunter@h/d","error":"ran\n--password sesame"}`
	before := stored(`{"dsn":"db://u:abc@h",`+untouched, map[string]any{"callback": "https://u:sk9fQ2xLmZ7@h", "note": "sk9fQ2xLmZ7"})
	after := stored(`{"dsn":"x",`+untouched, map[string]any{"callback": "y", "note": "sk9fQ2xLmZ7"})
	for _, shown := range []*Message{Of(redact.Rules{}, before, after.Message), Of(redact.Rules{}, after, before.Message)} {
		if !strings.HasSuffix(string(shown.Body().Text), `"esc":"https://u:xxxxx@h/d","error":"ran\n--password xxxxx"}`) || shown.Headers["note"] != "xxxxx" {
			t.Errorf("%s %v", shown.Body().Text, shown.Headers)
		}
		if echo := shown.Mask(string(after.Message.Body)); strings.Contains(echo, "hunter") || strings.Contains(echo, "sesame") {
			t.Error(echo)
		}
	}
}

func BenchmarkOf(b *testing.B) {
	trace := failure + strings.Repeat("\n\tat com.shop.orders.PaymentService.charge(PaymentService.java:117)", 30)
	for name, body := range map[string]string{"nothing hidden": `{"order":7712}`, "hidden": `{"order":7712,"name":["Eva Lindgren","DE89370400440532013000",99.5]}`} {
		m := stored(body, map[string]any{})
		m.Capture = &broker.Capture{Reason: broker.ReasonExhausted, Error: trace, FirstError: failure}
		m.Capture.Each(func(name string, value any) { m.Message.Headers[name] = value })
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				shown := Of(rules, m)
				shown.Quoted(trace)
				shown.Failure()
			}
		})
	}
}

func TestOf_masks_the_body_for_whoever_asks_first_and_not_for_an_error(t *testing.T) {
	m := stored(`{"db":"postgres://shop:swordfish@db/shop"}`, map[string]any{"x-error": "no connection"})
	for name, showsMask := range map[string]func(*Message) bool{
		"Body":   func(shown *Message) bool { return !strings.Contains(string(shown.Body().Text), "swordfish") },
		"Stored": func(shown *Message) bool { return !strings.Contains(string(shown.Stored().Message.Body), "swordfish") },
		"Hidden": func(shown *Message) bool { return len(shown.Hidden()) == 1 },
	} {
		shown := Of(rules, m)
		shown.Entry(triage.NewEntry(m, triage.Detail{}))
		shown.Quoted(shown.Failure())
		if shown.bodyMasked {
			t.Error("a list pays for a body that it does not show")
		}
		if !showsMask(shown) {
			t.Errorf("%s misses the mask", name)
		}
	}
}
