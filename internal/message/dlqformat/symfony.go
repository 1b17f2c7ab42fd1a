package dlqformat

import (
	"encoding/json"
	"regexp"
	"slices"
	"strings"
	"time"
)

// Symfony Messenger, for PHP, attaches metadata to a message as stamps, which are objects. Its JSON serializer writes
// them as headers. Its default serializer writes them into the body (symfony_body.go), and a user's own may hide them
// (symfony_serializer.go).

const (
	stampNamespace  = `Symfony\Component\Messenger\Stamp\`
	sentStamp       = stampNamespace + "SentToFailureTransportStamp"
	redeliveryStamp = stampNamespace + "RedeliveryStamp"
	errorStamp      = stampNamespace + "ErrorDetailsStamp"

	// stampHeader, followed by a class, is the header in which the JSON serializer lists the stamps of that class.
	stampHeader = "X-Message-Stamp-"
)

// failureStamps are those that a replay removes. HandledStamp stays, because it keeps a handler that has succeeded from
// running again.
var failureStamps = []string{sentStamp, redeliveryStamp, errorStamp}

// symfony is Symfony Messenger. It adds SentToFailureTransportStamp to a dead letter, and drops a message that fails
// with that stamp. So a replay removes the stamp, and refuses a message from which it cannot, such as a signed one. Use
// `messenger:failed:retry` for those. Pass --to-queue if a message was never retried.
//
// If your serializer encrypts messages, or encodes them with anything but gzip, zlib or base64, do not replay those
// that were never retried. Holdfast sees no sign of the stamp in them, so it sends them with it, and Symfony drops them
// if they fail again.
var symfony = library{
	name:   "Symfony Messenger",
	fields: []string{stampHeader + sentStamp, stampHeader + redeliveryStamp, stampHeader + errorStamp},
	read: func(l DeadLetter) (Record, bool) {
		if h := table(l.Headers); h.has(stampHeader + sentStamp) {
			return readSymfonyHeaders(h), true
		}
		return readSymfonyBody(l.Body)
	},
	claimFromLetter: func(l DeadLetter) Claim {
		head := l.Body[:min(len(l.Body), symfonyHeadBytes)]
		hasSentStamp := table(l.Headers).has(stampHeader+sentStamp) || parseEnvelope(head, nil).wasSentToFailureTransport()
		if !hasSentStamp {
			return Claim{}
		}
		// Retries wait in queues whose names begin with "delay_".
		return Claim{Queue: symfonyQueue(l.Headers), Moved: true, Delays: "delay_"}
	},
}

func readSymfonyHeaders(h table) Record {
	r := Record{Task: h.text("type")}
	for _, stamp := range jsonStamps(h, errorStamp) {
		r.ErrorType = stamp.text("exceptionClass")
		r.Error = formatException(r.ErrorType, stamp.text("exceptionMessage"), "")
	}
	for _, stamp := range jsonStamps(h, redeliveryStamp) {
		r.Attempts = max(r.Attempts, stamp.count("retryCount")+1)
		r.FailedAt = stamp.time("redeliveredAt")
	}
	return r
}

func jsonStamps(h table, class string) (stamps []table) {
	_ = json.Unmarshal([]byte(h.text(stampHeader+class)), &stamps) // an unreadable header counts as missing
	return stamps
}

func readSymfonyBody(body []byte) (r Record, ok bool) {
	// The scanner reports the properties of a DateTime before the property that holds it, such as redeliveredAt.
	var date, zone string
	e := parseEnvelope(body[:min(len(body), symfonyHeadBytes)], func(name, value string) {
		switch name { // PHP names a private property "\x00CLASS\x00NAME"
		case "\x00" + errorStamp + "\x00exceptionClass":
			r.ErrorType = strings.Clone(value)
		case "\x00" + errorStamp + "\x00exceptionMessage":
			r.Error = value
		case "\x00" + redeliveryStamp + "\x00retryCount":
			r.Attempts = max(r.Attempts, parseCount(value)+1)
		case "\x00" + redeliveryStamp + "\x00redeliveredAt":
			if zone == "UTC" { // any other zone would depend on this machine's zone files
				r.FailedAt, _ = time.Parse(time.DateTime, date)
			}
		case "date":
			date = value
		case "timezone":
			zone = value
		}
	})
	if !e.wasSentToFailureTransport() {
		return Record{}, false
	}
	r.Task = strings.Clone(e.messageClass())
	r.Error = formatException(r.ErrorType, r.Error, "")
	return r, true
}

// symfonyDelay matches the default name of the queue in which a retry waits, delay_<exchange>_<queue>_<ms>_retry, and
// captures <exchange>_<queue>.
var symfonyDelay = regexp.MustCompile(`^delay_(.*_.+)_\d+_retry$`)

// symfonyQueue returns the queue in which the message failed, or "". The stamps name only Symfony's transport, so it
// reads the name of the delay queue in x-death. Exchange and queue may both contain underscores. The name is clear if
// they are equal, as by default (a_b_a_b), or if it has only one underscore (shop_orders).
func symfonyQueue(h table) string {
	deaths, _ := h["x-death"].([]any)
	for _, death := range deaths {
		found := symfonyDelay.FindStringSubmatch(tableOf(death).text("queue"))
		if found == nil {
			continue
		}
		exchangeAndQueue := found[1]
		if half := exchangeAndQueue[:len(exchangeAndQueue)/2]; exchangeAndQueue == half+"_"+half {
			return half
		}
		if _, queue, _ := strings.Cut(exchangeAndQueue, "_"); !strings.Contains(queue, "_") {
			return queue
		}
	}
	return ""
}

// sentStampQuoted finds the class of [sentStamp] in a format that this package cannot parse, however often its
// backslashes are escaped.
var sentStampQuoted = regexp.MustCompile(`Messenger\\+Stamp\\+SentToFailureTransportStamp\\*"`)

// symfonyRefusal says why a replay cannot remove the stamps of the failure from l, or returns "".
func symfonyRefusal(l DeadLetter) string {
	const advice = ": retry it with Symfony's messenger:failed:retry"
	h, envelope := table(l.Headers), parseEnvelope(l.Body, nil)
	if h.has("Body-Sign") && (envelope.wasSentToFailureTransport() || slices.ContainsFunc(symfony.fields, h.has)) {
		return "Symfony has signed it, so the stamps of its failure cannot be removed" + advice
	}
	var stampStays bool
	switch {
	case envelope == nil: // not the default serializer's body
		stampStays = sentStampQuoted.Match(l.Body)
	case envelope.wasSentToFailureTransport():
		stampStays = envelope.withoutFailureStamps() == nil
	case envelope.broken: // the scan may have stopped before the stamp
		stampStays = sentStampQuoted.MatchString(envelope.text)
	}
	for name := range h { // the stamp may also be inside a header's value
		if !stampStays && sentStampQuoted.MatchString(h.text(name)) {
			stampStays = !FailureField(name, l.Custom) // a replay keeps any other header
		}
	}
	if stampStays {
		return "its SentToFailureTransportStamp cannot be removed, so Symfony would drop the copy if it failed again" + advice
	}
	return ""
}
