package dlqformat

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"errors"
	"math"
	"time"

	"github.com/holdfast-mq/holdfast/internal/message/queuename"
)

// sneakersInfo is the only header that the Maxretry handler of Sneakers leaves on a failed message. It is a JSON
// report, which also holds the original headers and properties:
//
//	{"error": "no VAT rate", "num_attempts": 3, "failed_at": "…", "properties": {"type": "…", "headers": {…}}}
const sneakersInfo = "retry_info"

// sneakers is Sneakers, for Ruby, or its successor Kicks.
var sneakers = library{
	name: "Sneakers",
	read: func(l DeadLetter) (Record, bool) {
		info, _ := sneakersReport(l)
		if info == nil {
			return Record{}, false
		}
		class := info.text("error_class")
		return Record{
			ID:        info.table("properties").text("message_id"),
			Task:      info.table("properties").text("type"),
			Error:     formatException(class, cmp.Or(info.text("error_message"), info.text("error")), ""),
			ErrorType: class,
			FailedAt:  info.time("failed_at"),
			Attempts:  info.count("num_attempts"),
		}, true
	},
	claimOfLetter: func(l DeadLetter) Claim {
		info, _ := sneakersReport(l)
		if info == nil {
			return Claim{}
		}
		c := Claim{Queue: queuename.Owner(l.Queue), Key: l.Key, KeyOnly: true, Moved: true}
		deaths, _ := info.table("properties").table("headers")["x-death"].([]any)
		for _, death := range deaths { // a retry is rejected in the work queue, and then expires in a delay queue
			if d := tableOf(death); d.text("reason") == "rejected" {
				c.Queue = d.text("queue")
				break
			}
		}
		return c
	},
}

// sneakersReport returns the report of the failure, or nil if l is not from Sneakers. Old versions publish the report
// as the body, with the message and its properties in base64. inBody is then true.
func sneakersReport(l DeadLetter) (info table, inBody bool) {
	if text := table(l.Headers).text(sneakersInfo); text != "" {
		if decodeJSON([]byte(text), &info) && info.has("num_attempts") && info.table("properties") != nil {
			return info, false
		}
		return nil, false
	}
	if !bytes.HasPrefix(l.Body, []byte(`{"error":`)) || !decodeJSON(l.Body, &info) {
		return nil, false
	}
	if _, isText := info["payload"].(string); !isText || !info.has("num_attempts") || !info.has("failed_at") {
		return nil, false
	}
	var properties table
	if text, err := base64.StdEncoding.DecodeString(info.text("properties")); err == nil && len(text) > 0 {
		// Without Rails, the properties are Ruby's debug text. They cannot be restored, so a header preserves the text.
		if !decodeJSON(text, &properties) {
			properties = table{"headers": table{"sneakers_properties": string(text)}}
		}
		info["properties"] = properties
	}
	return info, true
}

// unwrapSneakers restores the message as it was before it failed. It returns nil if l is not from Sneakers.
func unwrapSneakers(l DeadLetter) (o *Original, err error) {
	info, inBody := sneakersReport(l)
	if info == nil {
		return o, nil
	}
	body := l.Body
	if inBody {
		body, err = base64.StdEncoding.DecodeString(info.text("payload"))
		if err != nil {
			return nil, errors.New("the payload in the report of Sneakers is not base64")
		}
	}
	p := info.table("properties")
	o = &Original{
		Body: body, Headers: p.table("headers"),
		ID: p.text("message_id"), CorrelationID: p.text("correlation_id"), ReplyTo: p.text("reply_to"),
		ContentType: p.text("content_type"), ContentEncoding: p.text("content_encoding"),
		Type: p.text("type"), AppID: p.text("app_id"),
		Timestamp: p.time("timestamp"), Priority: uint8(min(p.count("priority"), math.MaxUint8)),
	}
	if at, err := time.Parse("2006-01-02 15:04:05 -0700", p.text("timestamp")); err == nil { // Ruby's format without Rails
		o.Timestamp = at
	}
	return o, nil
}
