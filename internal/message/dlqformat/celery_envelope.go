package dlqformat

import (
	"bytes"
	"encoding/base64"
	"slices"
)

// celeryEnvelope is the JSON in which Celery sends headers and body where the broker is not RabbitMQ.
type celeryEnvelope struct {
	text       []byte
	start, end int // of the headers in text
	base64     bool
}

// openCeleryEnvelope returns the zero envelope for any other body, mostly after reading a few bytes.
func openCeleryEnvelope(body []byte) celeryEnvelope {
	const headBytes, firstMember = 32, `"body"`
	e := celeryEnvelope{text: body, base64: bytes.HasPrefix(body, []byte("e"))}
	head := body[:min(len(body), headBytes)]
	if e.base64 {
		head, _ = base64.StdEncoding.AppendDecode(nil, head) // an error shows again below
	}
	if !bytes.Contains(head, []byte(firstMember)) {
		return celeryEnvelope{}
	}
	var err error
	if e.base64 {
		e.text, err = base64.StdEncoding.AppendDecode(nil, body)
	}
	if err != nil || !bytes.Contains(e.text, []byte(`"body_encoding"`)) {
		return celeryEnvelope{}
	}
	_, e.start, e.end = JSONMember(e.text, "headers")
	return e
}

// headers returns nil unless they are those of a task.
func (e celeryEnvelope) headers() table {
	if e.end == 0 {
		return nil
	}
	var h map[string]any
	if !decodeJSON(e.text[e.start:e.end], &h) || !isCeleryTask(h) {
		return nil
	}
	for name, value := range h {
		h[name] = headerValue(value)
		if value == nil { // Celery lists every header that it knows
			delete(h, name)
		}
	}
	return h
}

// renewCeleryEnvelope cuts [celeryLimits] out of an envelope, and keeps all other values as they are written.
func renewCeleryEnvelope(body []byte) []byte {
	e := openCeleryEnvelope(body)
	if h := e.headers(); h.count("retries") == 0 && !h.has("expires") {
		return body
	}
	headers, size := removeJSONMembers(e.text[e.start:], celeryLimits...)
	text := slices.Concat(e.text[:e.start], headers, e.text[e.start+size:])
	if e.base64 {
		return base64.StdEncoding.AppendEncode(nil, text)
	}
	return text
}
