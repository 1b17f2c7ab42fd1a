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

// The usual fields of a wrapper, in lower case and without separators. In each list, the first that it has counts.
var (
	errorFields = []string{
		"error", "errormessage", "errormsg", "lasterror", "exception", "exceptionmessage", "failurereason", "errorreason", "dlqreason", "reason",
	}
	originFields = []string{"originaltopic", "sourcetopic", "origintopic", "originalqueue", "sourcequeue", "originqueue"}

	// Only wrappers have originalFields. Ordinary events have payloadFields, too.
	originalFields = []string{
		"originalmessage", "originalpayload", "originalvalue", "originalbody", "originalevent", "originaldata", "originalrecord",
		"payloadbase64", "valuebase64", "rawpayload", "rawmessage", "rawvalue",
	}
	payloadFields = []string{"payload", "value", "body", "data", "event", "message", "record"}
)

// jsonWrapper is a site's own report of a failure, with the message inside.
var jsonWrapper = library{
	name: "JSON wrapper",
	read: func(l DeadLetter) (Record, bool) {
		if w := readWrapper(l); w.certain {
			return w.record(), true
		}
		return Record{}, false
	},
	payload: func(l DeadLetter) Payload { return readWrapper(l).unwrap().Payload },
}

// wrapper is a JSON body that may be such a report.
type wrapper struct {
	letter DeadLetter
	fields object

	error  json.RawMessage
	origin string

	certain bool
}

// readWrapper returns the zero wrapper for most other bodies.
func readWrapper(l DeadLetter) wrapper {
	c := InUse()
	if !mayBeWrapper(l, c) {
		return wrapper{}
	}
	w := wrapper{letter: l, fields: parseObject(l.Body)}
	w.error = namedField(l.Body, c.Error)
	w.origin = jsonText(namedField(l.Body, c.Origin))
	named := w.error != nil || w.origin != ""
	if w.error == nil {
		w.error = w.fields.first(errorFields...)
	}
	w.origin = cmp.Or(w.origin, w.fields.text(originFields...))
	w.certain = named || w.showsFailure(c)
	w.origin = cmp.Or(w.origin, w.fields.text("topic", "queue"))
	return w
}

func (w wrapper) showsFailure(c Custom) bool {
	if namedField(w.letter.Body, c.Payload) != nil {
		return w.error != nil || w.origin != ""
	}
	if w.error == nil {
		return false
	}
	hasKafkaPosition := w.fields.text("topic") != "" && w.fields.text("offset") != ""
	return w.origin != "" || hasKafkaPosition || w.fields.first(originalFields...) != nil
}

// mayBeWrapper is false for what the broker has dead-lettered: its consumer got that very body. A site's retry code
// may copy the record of a delay, though.
func mayBeWrapper(l DeadLetter, c Custom) bool {
	h := table(l.Headers)
	imported := strings.HasPrefix(h.text("x-holdfast-error"), fingerprint.NoError)
	brokerHasRecord := l.DeadLettered || h.has("x-death")
	failedAsItIs := brokerHasRecord && lastDeath(h).text("reason") != "expired"
	if imported || failedAsItIs {
		return false
	}
	inBody := func(word string) bool { return bytes.Contains(l.Body, []byte(word)) }
	return slices.ContainsFunc(slices.Concat(c.Error, c.Origin, c.Payload), isBodyField) ||
		slices.ContainsFunc([]string{"rror", "xception", "eason"}, inBody) // this spares most bodies the parser
}

func (w wrapper) record() Record {
	details := parseObject(w.error)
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

func (w wrapper) claim() Claim {
	c := Claim{Queue: w.origin, Moved: true, recordKey: w.unwrap().key}
	c.Exchange = w.fields.text("originalexchange", "exchange")
	c.Key = w.fields.text("originalroutingkey", "routingkey")
	c.KeyOnly = c.Exchange == "" && c.Key != ""
	return c
}
