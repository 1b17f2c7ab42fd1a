package pruning

import (
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/typed"
)

// rescuedEntry describes a message for a rescue file. A broker may count a scan as a delivery, and drop a message at
// its delivery limit. The driver then saves it in that file, from which it can be imported.
//
// The format is that of triage.Entry, which this package must not link. Only the fields that an import needs are
// written: the failure is in the headers.
func rescuedEntry(stored *broker.Stored) any {
	m := stored.Message
	binary := map[string][]byte{} // the texts that JSON would damage, because they are not UTF-8
	entry := map[string]any{
		"type": "message", "queue": stored.Queue, "position": stored.Position + 1, "dead_lettered": stored.DeadLettered,
		"origin_known": m.Origin.Queue != "", "origin_hearsay": stored.Hearsay, "origin_queue": m.Origin.Queue, "exchange": m.Origin.Exchange,
		"priority": m.Priority, "headers": typed.Table(m.Headers), "size": len(m.Body), "body": m.Body, "binary": binary,
	}
	for name, text := range map[string]string{
		"message_id": m.ID, "correlation_id": m.CorrelationID, "reply_to": m.ReplyTo, "key": m.Origin.Key,
		"content_type": m.ContentType, "content_encoding": m.ContentEncoding, "message_type": m.Type, "app_id": m.AppID,
	} {
		entry[name] = text
		if !utf8.ValidString(text) {
			binary[name] = []byte(text)
		}
	}
	if _, err := m.Timestamp.MarshalJSON(); err == nil {
		entry["timestamp"] = m.Timestamp
	} else { // such as a year after 9999
		entry["far_timestamp"] = m.Timestamp.Unix()
	}
	return entry
}
