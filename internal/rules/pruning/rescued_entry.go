package pruning

import (
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/typed"
)

// rescuedEntry has the fields of triage.Entry that an import needs. The failure is in the headers.
func rescuedEntry(stored *broker.Stored) any {
	m := stored.Message
	binary := map[string][]byte{}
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
	} else {
		entry["far_timestamp"] = m.Timestamp.Unix()
	}
	return entry
}
