package sidecar

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast"
)

// maxLine bounds a line from a worker: the largest reply in base64, and room for the rest.
const maxLine = maxReply/3*4 + 1<<20

// workerRequest is a message as a worker gets it. docs/worker.md promises that ID and Body come
// first, so that a shell can cut them out of the line.
type workerRequest struct {
	ID   string `json:"id"`
	Body []byte `json:"body"`

	Attempt         int               `json:"attempt"`
	Try             int               `json:"try"`
	Lap             int               `json:"lap"`
	Redelivered     bool              `json:"redelivered"`
	Queue           string            `json:"queue"`
	Headers         map[string]string `json:"headers"`
	Exchange        string            `json:"exchange,omitempty"`
	Key             string            `json:"key,omitempty"`
	OrderingKey     string            `json:"ordering_key,omitempty"`
	MessageID       string            `json:"message_id,omitempty"`
	CorrelationID   string            `json:"correlation_id,omitempty"`
	ReplyTo         string            `json:"reply_to,omitempty"`
	ContentType     string            `json:"content_type,omitempty"`
	ContentEncoding string            `json:"content_encoding,omitempty"`
	Type            string            `json:"type,omitempty"`
	AppID           string            `json:"app_id,omitempty"`
	Timestamp       string            `json:"timestamp,omitempty"`
	Tombstone       bool              `json:"tombstone,omitempty"`
	Trace           map[string]string `json:"trace,omitempty"`
}

func newWorkerRequest(id string, m *holdfast.Message) workerRequest {
	req := workerRequest{
		ID: id, Body: m.Body, Attempt: m.Attempt, Try: m.Try, Lap: m.Lap, Redelivered: m.Redelivered || m.Try > 1, OrderingKey: m.OrderingKey,
		Queue: m.Origin.Queue, Headers: map[string]string{}, Exchange: m.Origin.Exchange, Key: m.Origin.Key,
		MessageID: textMessageID(m), CorrelationID: m.CorrelationID, ReplyTo: m.ReplyTo,
		ContentType: m.ContentType, ContentEncoding: m.ContentEncoding, Type: m.Type, AppID: m.AppID, Tombstone: isTombstone(m),
	}
	if req.Body == nil {
		req.Body = []byte{} // nil would be null
	}
	if !m.Timestamp.IsZero() {
		req.Timestamp = m.Timestamp.UTC().Format(time.RFC3339)
	}
	for _, h := range headersOf(m, anyText) {
		req.Headers[h.name] = h.value
	}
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

// workerResponse is a line from a worker. A line outside the protocol parses as a response without a verdict.
type workerResponse struct {
	Ready bool `json:"ready"`

	ID          string  `json:"id"`
	Verdict     string  `json:"verdict"`
	Error       string  `json:"error"`
	Group       string  `json:"group"`
	After       float64 `json:"after"`
	Reply       []byte  `json:"reply"`
	ContentType string  `json:"content_type"`
	Type        string  `json:"type"`

	Exception    *workerException    `json:"exception"`
	Publications []workerPublication `json:"publish"`

	// Only a [Program] sends these.
	Stop      bool   `json:"stop"`
	Cancelled string `json:"cancelled"`

	parseErr error // if a field has the wrong type, the others are still set
}

func parseResponse(line []byte) workerResponse {
	if id, ok := cutPlainDone(line); ok {
		return workerResponse{ID: string(id), Verdict: string(done)}
	}
	return decodeResponse(line)
}

// maxObjectsBeforeVerdict bounds the search in a long line of other output.
const maxObjectsBeforeVerdict = 1000

// splitResponse also finds a response at the end of a line, after output that had no line break.
func splitResponse(line []byte) (output []byte, resp workerResponse) {
	resp = parseResponse(line)
	if _, invalid := errors.AsType[*json.SyntaxError](resp.parseErr); !invalid {
		return nil, resp
	}
	at := 0
	for range maxObjectsBeforeVerdict {
		next := bytes.IndexByte(line[at:], '{')
		if next < 0 {
			break
		}
		at += next
		if json.Valid(line[at:]) {
			return line[:at], parseResponse(line[at:])
		}
		at++
	}
	return nil, resp
}

// cutPlainDone returns the id of {"id":"ID","verdict":"done"}, with or without spaces. Nearly every line is that.
func cutPlainDone(line []byte) (id []byte, ok bool) {
	skip := func(token string) (found bool) {
		line, found = bytes.CutPrefix(bytes.TrimLeft(line, " "), []byte(token))
		return found
	}
	if !skip(`{"id":`) || !skip(`"`) {
		return nil, false
	}
	id, line, _ = bytes.Cut(line, []byte(`"`))
	plain := !slices.ContainsFunc(id, func(b byte) bool { return b < '0' || b > 'Z' })
	return id, plain && skip(",") && skip(`"verdict":`) && skip(`"done"}`) && len(line) == 0
}

func decodeResponse(line []byte) (resp workerResponse) {
	resp.parseErr = json.Unmarshal(bytes.TrimPrefix(line, []byte("\ufeff")), &resp) // a StreamWriter of .NET may begin with this mark
	return resp
}

func (resp *workerResponse) reportsOutage() bool {
	v, _ := parseVerdict(resp.Verdict)
	return v == outage
}

func (resp *workerResponse) failure(v verdict) error {
	kind := "worker"
	text := resp.Error
	if e := resp.Exception; e != nil {
		kind = cmp.Or(e.Type, kind)
		text = cmp.Or(text, e.text())
	}
	var said excerpt
	_, _ = said.Write([]byte(text))
	return withText(typedError{fmt.Errorf("the worker said %s", v), kind}, said.text())
}

// result converts the response to the handler's result for m. A response that is partly unreadable is
// never a success.
func (resp *workerResponse) result(m *holdfast.Message, replies bool) (*holdfast.Reply, error) {
	v, err := parseVerdict(resp.Verdict)
	switch err = cmp.Or(resp.parseErr, err); {
	case err != nil:
		return nil, retry.outcome(fmt.Errorf("the worker's answer is wrong (see docs/worker.md): %w", err), 0)
	case v != done:
		const day = 24 * 60 * 60 // the longest wait; much more would overflow
		wait := time.Duration(min(max(resp.After, 0), day) * float64(time.Second))
		return nil, v.outcome(holdfast.InGroup(resp.failure(v), resp.Group), wait)
	case !replies || m.ReplyTo == "":
		return nil, nil
	case len(resp.Reply) > maxReply:
		return nil, errLargeReply
	}
	return &holdfast.Reply{Body: resp.Reply, ContentType: cmp.Or(resp.ContentType, m.ContentType), Type: resp.Type}, nil
}
