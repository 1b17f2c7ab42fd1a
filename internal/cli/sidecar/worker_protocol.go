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
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
)

// maxLine bounds a line from a worker: the largest reply in base64, and room for the rest.
const maxLine = maxReply/3*4 + 1<<20

// workerRequest is a message as a worker gets it. docs/consume/workers.md promises that ID and Body come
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
	Partition       *int64            `json:"partition,omitempty"`
	Offset          *int64            `json:"offset,omitempty"`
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
	if dlqformat.IsKafkaRecord(m.Headers) {
		if at := dlqformat.KafkaPosition(m.Headers); at.Topic != "" {
			req.Partition = &at.Partition
			req.Offset = &at.Offset
		}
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
	HTTP         *httpFailure        `json:"http"`

	// OwnError says that the exception of a cancelled call is more than the cancellation.
	OwnError bool `json:"own_error"`

	parseErr error // if a field has the wrong type, the others are still set
}

// httpFailure is the response behind the error of a handler's HTTP client.
type httpFailure struct {
	Status     int    `json:"status"`
	RetryAfter string `json:"retry_after"`
}

// programInput is a line from a [Program]: a verdict, or one of the lines that no worker sends.
type programInput struct {
	workerResponse
	maskRequest

	Stop      bool   `json:"stop"`
	Cancelled string `json:"cancelled"`
	Health    string `json:"health"`
	Checked   string `json:"checked"`

	Send    string            `json:"send"`
	Message workerPublication `json:"message"`
	Declare bool              `json:"declare"`
	Timeout float64           `json:"timeout"`

	// These make a send a reply.
	Call string    `json:"call"`
	When replyTime `json:"when"`
	Name string    `json:"name"` // of the request, for the log
}

func parseProgramInput(line []byte) *programInput {
	if id, ok := cutPlainDone(line); ok {
		return &programInput{workerResponse: workerResponse{ID: string(id), Verdict: string(done)}}
	}
	in := new(programInput)
	in.parseErr = decodeLine(line, in)
	return in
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
	resp.parseErr = decodeLine(line, &resp)
	return resp
}

func decodeLine(line []byte, into any) error {
	return json.Unmarshal(bytes.TrimPrefix(line, []byte("\ufeff")), into) // a StreamWriter of .NET may begin with this mark
}

func (resp *workerResponse) reportsOutage() bool {
	return resp.verdict() == outage
}

// verdict is empty for an unknown word.
func (resp *workerResponse) verdict() verdict {
	if resp.wasRefused() {
		return busy
	}
	v, _ := parseVerdict(resp.Verdict)
	return v
}

// wasRefused reports whether the handler has failed because a service that it calls is busy.
func (resp *workerResponse) wasRefused() bool {
	return resp.HTTP != nil && resp.Verdict == string(retry) && verdictForStatus(resp.HTTP.Status) == busy
}

// maxWait is the longest time that a line can give. Much more would overflow.
const maxWait = 24 * time.Hour

func durationOf(seconds float64) time.Duration {
	return time.Duration(min(max(seconds, 0), maxWait.Seconds()) * float64(time.Second))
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
		return nil, retry.outcome(fmt.Errorf("the worker's answer is wrong (see docs/consume/workers.md): %w", err), 0)
	case resp.wasRefused():
		wait, waits := retryAfter(resp.HTTP.RetryAfter, time.Now())
		if waits {
			wait = max(wait, time.Millisecond) // 0 would mean that there is no header
		}
		return nil, busy.outcome(withStatusHint(holdfast.InGroup(resp.failure(busy), resp.Group), resp.HTTP.Status), wait)
	case v != done:
		return nil, v.outcome(holdfast.InGroup(resp.failure(v), resp.Group), durationOf(resp.After))
	case !replies || m.ReplyTo == "":
		return nil, nil
	case len(resp.Reply) > maxReply:
		return nil, errLargeReply
	}
	return &holdfast.Reply{Body: resp.Reply, ContentType: cmp.Or(resp.ContentType, m.ContentType), Type: resp.Type}, nil
}
