package dlqformat

import (
	"bytes"
	"encoding/base64"
	"slices"
)

// celeryEnvelope is the JSON in which Celery packs a task's headers and body if the broker is not RabbitMQ. The whole
// envelope may be in base64.
//
//	{"body": "…", "headers": {"lang": "py", "task": "shop.thumbnail", "retries": 2},
//	 "properties": {"body_encoding": "base64"}}
type celeryEnvelope struct {
	text       []byte // the JSON
	start, end int    // the value of "headers" is text[start:end]; end is 0 if there is none
	isBase64   bool   // the JSON was encoded in base64
}

// openCeleryEnvelope finds the headers in an envelope. For any other body it returns the zero envelope, mostly after
// reading only a few bytes.
func openCeleryEnvelope(body []byte) celeryEnvelope {
	const headBytes, firstMember = 32, `"body"`
	e := celeryEnvelope{text: body, isBase64: bytes.HasPrefix(body, []byte("e"))} // "{" in base64 begins with "e"
	head := body[:min(len(body), headBytes)]
	if e.isBase64 {
		head, _ = base64.StdEncoding.AppendDecode(nil, head) // the whole body is decoded and checked below
	}
	if !bytes.Contains(head, []byte(firstMember)) {
		return celeryEnvelope{}
	}
	var err error
	if e.isBase64 {
		e.text, err = base64.StdEncoding.AppendDecode(nil, body)
	}
	if err != nil || !bytes.Contains(e.text, []byte(`"body_encoding"`)) {
		return celeryEnvelope{}
	}
	_, e.start, e.end = JSONMember(e.text, "headers")
	return e
}

// headers returns the headers in the envelope, or nil if they do not describe a task.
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
		if value == nil { // Celery writes null for each header that is not set
			delete(h, name)
		}
	}
	return h
}

// renewCeleryEnvelope cuts [celeryRetryAndExpiryHeaders] out of an envelope, and keeps all other values as they are
// written.
func renewCeleryEnvelope(body []byte) []byte {
	e := openCeleryEnvelope(body)
	if h := e.headers(); h.count("retries") == 0 && !h.has("expires") { // nothing to cut, or no envelope
		return body
	}
	headers, originalLength := removeJSONMembers(e.text[e.start:], celeryRetryAndExpiryHeaders...)
	text := slices.Concat(e.text[:e.start], headers, e.text[e.start+originalLength:])
	if e.isBase64 {
		return base64.StdEncoding.AppendEncode(nil, text)
	}
	return text
}
