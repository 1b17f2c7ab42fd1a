package dlqformat

import (
	"encoding/json"
	"regexp"
	"slices"
	"strings"
	"time"
)

const (
	stampNamespace  = `Symfony\Component\Messenger\Stamp\`
	sentStamp       = stampNamespace + "SentToFailureTransportStamp"
	redeliveryStamp = stampNamespace + "RedeliveryStamp"
	errorStamp      = stampNamespace + "ErrorDetailsStamp"

	// stampHeader and a class name a header of the JSON serializer.
	stampHeader = "X-Message-Stamp-"
)

// failureStamps leaves out HandledStamp, which keeps a handler that has succeeded from running again.
var failureStamps = []string{sentStamp, redeliveryStamp, errorStamp}

// symfony is Symfony Messenger. It stamps a message that it sends to the failure transport, and
// drops a message that fails with that stamp.
var symfony = library{
	name:   "Symfony Messenger",
	fields: []string{stampHeader + sentStamp, stampHeader + redeliveryStamp, stampHeader + errorStamp},
	read: func(l DeadLetter) (Record, bool) {
		if h := table(l.Headers); h.has(stampHeader + sentStamp) {
			return symfonyHeaders(h), true
		}
		return symfonyBody(l.Body)
	},
	claimOfLetter: func(l DeadLetter) Claim {
		head := l.Body[:min(len(l.Body), symfonyHead)]
		hasSentStamp := table(l.Headers).has(stampHeader+sentStamp) || parseEnvelope(head, nil).failed()
		if !hasSentStamp {
			return Claim{}
		}
		return Claim{Queue: symfonyQueue(l.Headers), Moved: true, Delays: "delay_"}
	},
}

func symfonyHeaders(h table) Record {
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
	_ = json.Unmarshal([]byte(h.text(stampHeader+class)), &stamps) // an unreadable header says nothing
	return stamps
}

func symfonyBody(body []byte) (r Record, ok bool) {
	var date, zone string // of the last DateTime
	e := parseEnvelope(body[:min(len(body), symfonyHead)], func(name, value string) {
		switch name { // PHP puts the class before the name of a private property
		case "\x00" + errorStamp + "\x00exceptionClass":
			r.ErrorType = strings.Clone(value)
		case "\x00" + errorStamp + "\x00exceptionMessage":
			r.Error = value
		case "\x00" + redeliveryStamp + "\x00retryCount":
			r.Attempts = max(r.Attempts, parseCount(value)+1)
		case "\x00" + redeliveryStamp + "\x00redeliveredAt":
			if zone == "UTC" { // any other would depend on this machine's zone files
				r.FailedAt, _ = time.Parse(time.DateTime, date)
			}
		case "date":
			date = value
		case "timezone":
			zone = value
		}
	})
	if !e.failed() {
		return Record{}, false
	}
	r.Task = strings.Clone(e.messageClass())
	r.Error = formatException(r.ErrorType, r.Error, "")
	return r, true
}

// symfonyDelay is the default name of the queue in which a retry waits: delay_<exchange>_<queue>_<ms>_retry.
var symfonyDelay = regexp.MustCompile(`^delay_(.*_.+)_\d+_retry$`)

// symfonyQueue reads the queue from the name of the delay queue, if that can be split in only one
// way, or repeats one name as the defaults do. The stamps only name the transport.
func symfonyQueue(h table) string {
	deaths, _ := h["x-death"].([]any)
	for _, death := range deaths {
		found := symfonyDelay.FindStringSubmatch(tableOf(death).text("queue"))
		if found == nil {
			continue
		}
		names := found[1]
		if half := names[:len(names)/2]; names == half+"_"+half {
			return half
		}
		if _, queue, _ := strings.Cut(names, "_"); !strings.Contains(queue, "_") {
			return queue
		}
	}
	return ""
}

// sentStampQuoted finds the stamp in formats that we do not know, however often they escape it.
var sentStampQuoted = regexp.MustCompile(`Messenger\\+Stamp\\+SentToFailureTransportStamp\\*"`)

// symfonyRefusal says why the stamps of the failure cannot be removed.
func symfonyRefusal(l DeadLetter) string {
	const advice = ": retry it with Symfony's messenger:failed:retry"
	h, e := table(l.Headers), parseEnvelope(l.Body, nil)
	if h.has("Body-Sign") && (e.failed() || slices.ContainsFunc(symfony.fields, h.has)) {
		return "Symfony has signed it, so the stamps of its failure cannot be removed" + advice
	}
	var stays bool
	switch {
	case e == nil:
		stays = sentStampQuoted.Match(l.Body)
	case e.failed():
		stays = e.withoutFailureStamps() == nil
	case e.broken:
		stays = sentStampQuoted.MatchString(e.text)
	}
	for name := range h {
		if !stays && sentStampQuoted.MatchString(h.text(name)) {
			stays = !FailureField(name) // a replay keeps any other header
		}
	}
	if stays {
		return "its SentToFailureTransportStamp cannot be removed, so Symfony would drop the copy if it failed again" + advice
	}
	return ""
}
