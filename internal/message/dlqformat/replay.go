package dlqformat

import (
	"cmp"
	"errors"
	"maps"
	"time"
)

// RenewBody returns body without what Celery, dramatiq or Symfony Messenger add when a message fails.
// It returns any other body as it is, and never writes to body.
func RenewBody(body []byte) []byte {
	if e := parseEnvelope(body, nil); e.wasSentToFailureTransport() {
		if renewed := e.withoutFailureStamps(); renewed != nil {
			return renewed
		}
	}
	return renewCeleryEnvelope(renewDramatiq(body))
}

// Refusal says why l cannot be replayed, or returns "". Either the message that failed cannot be restored from l with
// certainty, or its library would drop a copy that fails again.
func Refusal(l DeadLetter) string {
	if _, err := Unwrap(l); err != nil {
		return "its library has wrapped it, and the original cannot be restored: " + err.Error()
	}
	return cmp.Or(symfonyRefusal(l), PayloadOf(l).refusal, wrapperRefusal(l), shareGroupRefusal(l), jetStreamRefusal(l))
}

// Original is a message as it was before a library wrapped it in a report of its failure.
type Original struct {
	Body    []byte
	Headers map[string]any

	ID, CorrelationID, ReplyTo, ContentType, ContentEncoding, Type, AppID string

	Timestamp time.Time
	Priority  uint8
}

// Unwrap returns the message inside a failure report of EasyNetQ or Sneakers, which save its properties too. For any
// other l it returns nil, and [PayloadOf] has the message. Its errors quote nothing from the message.
func Unwrap(l DeadLetter) (o *Original, err error) {
	if isEasyNetQ(l) {
		o, err = unwrapEasyNetQ(l)
	} else {
		o, err = unwrapSneakers(l)
	}
	if o == nil {
		return nil, err
	}
	// The report may hold strings of any length, but AMQP limits properties and the names of headers.
	longest := max(len(o.ID), len(o.CorrelationID), len(o.ReplyTo), len(o.ContentType), len(o.ContentEncoding),
		len(o.Type), len(o.AppID))
	headers := map[string]any{}
	for name, v := range o.Headers {
		if !isDeathHeader(name) { // x-death and its relatives are RabbitMQ's, not the producer's
			headers[name] = headerValue(v)
			longest = max(longest, len(name))
		}
	}
	if longest > MaxRoute {
		return nil, errors.New("a property or the name of a header is too long")
	}
	maps.Copy(headers, l.Headers)         // an operator's edit sets headers on the report, and they must reach the copy
	delete(headers, sneakersReportHeader) // the report itself, which came with l.Headers
	o.Headers = headers
	return o, nil
}
