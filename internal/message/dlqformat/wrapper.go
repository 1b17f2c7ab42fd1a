package dlqformat

import (
	"bytes"
	"cmp"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
)

// A user's own retry code may publish a JSON report of the failure, with the message inside. That is a wrapper:
//
//	{"originalTopic": "signup", "error": "no plan", "key": "u7", "payload": {"user": 7}}
//
// A replay must send only the payload. But an ordinary event can have such fields too, and must be sent whole. This
// file recognises a wrapper, and reads its error and origin. wrapper_payload.go extracts the message, and
// wrapper_guess.go deals with doubtful bodies.

// The usual fields of a wrapper, in lower case and without separators. Of errorFields and originFields, the first that a
// body has counts.
var (
	errorFields = []string{
		"error", "errormessage", "errormsg", "lasterror", "exception", "exceptionmessage", "failurereason", "errorreason", "dlqreason", "reason",
	}
	originFields = []string{"originaltopic", "sourcetopic", "origintopic", "originalqueue", "sourcequeue", "originqueue"}

	// Both lists name the payload. A distinctive name suggests a wrapper, but ordinary events have the common ones too.
	distinctivePayloadFields = []string{
		"originalmessage", "originalpayload", "originalvalue", "originalbody", "originalevent", "originaldata", "originalrecord",
		"payloadbase64", "valuebase64", "rawpayload", "rawmessage", "rawvalue",
	}
	commonPayloadFields = []string{"payload", "value", "body", "data", "event", "message", "record"}
)

// jsonWrapper is the format of a wrapper.
//
// Your code may publish a report of the failure, with the message inside:
//
//	{"originalTopic": "signup", "error": "no plan", "key": "u7", "payload": {"user": 7}}
//
// A replay sends just the payload, and restores the report's headers and key. Filters, `export` and `edit` see the
// whole report. If it is unclear whether a body is such a wrapper, a replay refuses it until you name the fields:
//
//	holdfast replay signup --error-header body.meta.why --origin-header body.meta.from --payload-field body.order
//
// Append `:text` or `:base64` to the payload's field to send a string as it is, or decoded. `--payload-field body`
// sends the whole body.
var jsonWrapper = library{
	name: "JSON wrapper",
	read: func(l DeadLetter) (Record, bool) {
		if w := readWrapper(l); w.isCertain {
			return w.record(), true
		}
		return Record{}, false
	},
	payload: func(l DeadLetter) Payload { return readWrapper(l).unwrap().Payload },
}

// wrapper is a parsed JSON body. It may still be an ordinary message, unless isCertain is true.
type wrapper struct {
	letter DeadLetter
	fields object

	error  json.RawMessage // a string or an object, or nil
	origin string          // the queue or topic in which the message failed, or ""

	isCertain bool // the fields are enough to treat the body as a wrapper
}

// readWrapper parses the body of l, unless [canBeWrapper] rules it out. Fields that the user has named come before the
// usual ones.
func readWrapper(l DeadLetter) wrapper {
	settings := l.Custom
	if !canBeWrapper(l, settings) {
		return wrapper{}
	}
	w := wrapper{letter: l, fields: parseObject(l.Body)}
	w.error = configuredField(l.Body, settings.Error)
	w.origin = jsonText(configuredField(l.Body, settings.Origin))
	hasConfiguredField := w.error != nil || w.origin != ""
	if w.error == nil {
		w.error = w.fields.first(errorFields...)
	}
	w.origin = cmp.Or(w.origin, w.fields.text(originFields...))
	w.isCertain = hasConfiguredField || w.showsFailure(settings)
	w.origin = cmp.Or(w.origin, w.fields.text("topic", "queue")) // last, since such common names do not prove a wrapper
	return w
}

// showsFailure reports whether the body has two signs of a wrapper. One is an error. The other is an origin, a Kafka
// position or one of [distinctivePayloadFields]. If the body has the payload field that the user has named, an error or
// an origin is enough.
func (w wrapper) showsFailure(settings Custom) bool {
	if configuredField(w.letter.Body, settings.Payload) != nil {
		return w.error != nil || w.origin != ""
	}
	if w.error == nil {
		return false
	}
	hasKafkaPosition := w.fields.text("topic") != "" && w.fields.text("offset") != ""
	return w.origin != "" || hasKafkaPosition || w.fields.first(distinctivePayloadFields...) != nil
}

// canBeWrapper is the cheap test before a body is parsed. It is false for a message that the broker has dead-lettered,
// because its consumer got that very body. An expiry does not count: retry code may have copied the x-death of a delay
// queue onto its wrapper.
func canBeWrapper(l DeadLetter, settings Custom) bool {
	h := table(l.Headers)
	// An import notes in this header that the broker had dead-lettered the message.
	wasDeadLetteredBeforeImport := strings.HasPrefix(h.text("x-holdfast-error"), fingerprint.NoError)
	brokerHasRecord := l.DeadLettered || h.has("x-death")
	consumerGotThisBody := brokerHasRecord && lastDeath(h).text("reason") != "expired"
	if wasDeadLetteredBeforeImport || consumerGotThisBody {
		return false
	}
	inBody := func(word string) bool { return bytes.Contains(l.Body, []byte(word)) }
	// Unless a setting names a field, the body must have the word "error", "exception" or "reason", perhaps with a capital.
	return slices.ContainsFunc(slices.Concat(settings.Error, settings.Origin, settings.Payload), isBodyField) ||
		slices.ContainsFunc([]string{"rror", "xception", "eason"}, inBody)
}

func (w wrapper) record() Record {
	details := parseObject(w.error) // the error may be an object, such as {"name": "TypeError", "message": "no"}
	class := cmp.Or(
		details.text("name", "type", "class", "code"),
		w.fields.text("errortype", "errorclass", "exceptionclass", "exceptiontype"))
	text := cmp.Or(jsonText(w.error), details.text("message", "msg", "reason", "stack"), string(w.error))
	if !strings.HasPrefix(text, class) {
		text = class + ": " + text
	}
	r := Record{Error: text, ErrorType: class, Attempts: parseCount(w.fields.text("attempts"))}
	r.FailedAt, _ = time.Parse(time.RFC3339Nano, w.fields.text("failedat", "failuretime", "deadletteredat"))
	if retries := w.fields.text("retrycount", "retries"); retries != "" {
		r.Attempts = parseCount(retries) + 1
	}
	return r
}

func (w wrapper) kafkaSource() KafkaSource {
	return KafkaSource{
		Topic:     w.origin,
		Partition: kafkaNumber(w.fields.text("originalpartition", "sourcepartition", "partition")),
		Offset:    kafkaNumber(w.fields.text("originaloffset", "sourceoffset", "offset")),
	}
}

// claim returns the origin that the wrapper's fields name. Moved is true, because the user's code has published it.
func (w wrapper) claim() Claim {
	c := Claim{Queue: w.origin, Moved: true, recordKey: w.unwrap().key}
	c.Exchange = w.fields.text("originalexchange", "exchange")
	c.Key = w.fields.text("originalroutingkey", "routingkey")
	c.KeyOnly = c.Exchange == "" && c.Key != "" // the exchange is then unknown, and not the default one
	return c
}
