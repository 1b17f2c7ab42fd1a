package dlqformat

import (
	"math"
	"time"
)

// sneakersInfo is the only header that the Maxretry handler of Sneakers leaves on a failed
// message. It is JSON, and holds the original headers and properties.
const sneakersInfo = "retry_info"

// unwrapSneakers returns nil if the header is somebody else's.
func unwrapSneakers(l DeadLetter) *Original {
	var info table
	if !decodeJSON([]byte(table(l.Headers).text(sneakersInfo)), &info) || !info.has("num_attempts") || info.table("properties") == nil {
		return nil
	}
	p := info.table("properties")
	o := &Original{
		Body: l.Body, Headers: p.table("headers"), ID: p.text("message_id"), CorrelationID: p.text("correlation_id"), ReplyTo: p.text("reply_to"),
		ContentType: p.text("content_type"), ContentEncoding: p.text("content_encoding"), Type: p.text("type"), AppID: p.text("app_id"),
		Timestamp: p.time("timestamp"), Priority: uint8(min(p.count("priority"), math.MaxUint8)),
	}
	if at, err := time.Parse("2006-01-02 15:04:05 -0700", p.text("timestamp")); err == nil { // Ruby without Rails
		o.Timestamp = at
	}
	return o
}
