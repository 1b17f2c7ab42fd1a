package sidecar

import (
	"bytes"
	"encoding/json"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
)

// workerRequest is a message as a worker gets it. docs/reference/formats.md promises that ID and Body come
// first, so that a shell can cut them out of the line.
type workerRequest struct {
	ID   string `json:"id"`
	Body []byte `json:"body"`

	Attempt         int               `json:"attempt"`     // counts against the message's limit of attempts
	Try             int               `json:"try"`         // the number of this call within the attempt
	Lap             int               `json:"lap"`         // how many holds (long waits in the broker) it has been through
	Redelivered     bool              `json:"redelivered"` // by the broker, or for another try
	Queue           string            `json:"queue"`
	Headers         map[string]string `json:"headers"`
	TypedHeaders    map[string]string `json:"typed_headers,omitempty"`
	Exchange        string            `json:"exchange,omitempty"`
	Key             string            `json:"key,omitempty"`
	OrderingKey     string            `json:"ordering_key,omitempty"`
	MessageID       string            `json:"message_id,omitempty"`
	CorrelationID   string            `json:"correlation_id,omitempty"`
	ReplyTo         string            `json:"reply_to,omitempty"`
	ContentType     string            `json:"content_type,omitempty"`
	ContentEncoding string            `json:"content_encoding,omitempty"`
	Type            string            `json:"type,omitempty"`
	InboxType       string            `json:"inbox_type,omitempty"`
	AppID           string            `json:"app_id,omitempty"`
	Timestamp       string            `json:"timestamp,omitempty"`
	Tombstone       bool              `json:"tombstone,omitempty"`
	RunAgain        bool              `json:"run_again,omitempty"` // the inbox must call it new, although it has a record
	Partition       *int64            `json:"partition,omitempty"`
	Offset          *int64            `json:"offset,omitempty"`
	Trace           map[string]string `json:"trace,omitempty"`
}

func newWorkerRequest(id string, m *holdfast.Message) workerRequest {
	req := workerRequest{
		ID: id, Body: m.Body, Attempt: m.Attempt, Try: m.Try, Lap: m.Lap, Redelivered: m.Redelivered || m.Try > 1, OrderingKey: m.OrderingKey,
		Queue: m.Origin.Queue, Exchange: m.Origin.Exchange, Key: m.Origin.Key,
		MessageID: textMessageID(m), CorrelationID: m.CorrelationID, ReplyTo: m.ReplyTo,
		ContentType: m.ContentType, ContentEncoding: m.ContentEncoding, Type: m.Type, AppID: m.AppID, Tombstone: isTombstone(m),
		InboxType: inboxTypeOf(m),
	}
	if req.Body == nil {
		req.Body = []byte{} // nil would become null in JSON
	}
	if !m.Timestamp.IsZero() {
		req.Timestamp = m.Timestamp.UTC().Format(time.RFC3339)
	}
	if dlqformat.IsKafkaRecord(m.Headers) {
		if position := dlqformat.KafkaPosition(m.Headers); position.Topic != "" {
			req.Partition = &position.Partition
			req.Offset = &position.Offset
		}
	}
	req.Headers, req.TypedHeaders = workerHeaders(m)
	return req
}

func (req workerRequest) encode() []byte {
	text, _ := json.Marshal(&req) // strings, numbers and bytes cannot fail
	return text
}

// joinLine makes a line of one request, or of a batch as an array.
func joinLine(requests [][]byte, batch bool) []byte {
	if !batch {
		return append(requests[0], '\n')
	}
	return slices.Concat([]byte("["), bytes.Join(requests, []byte(",")), []byte("]\n"))
}
