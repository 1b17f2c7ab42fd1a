package triage

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/timetext"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/message/formats"
	"github.com/holdfast-mq/holdfast/internal/message/typed"
)

// readEntry reads a line of an export, and rebuilds its message. to is the queue into which the message will be
// imported, or "" for the queue in which it was. The result has failure headers that keep its origin and its error: see
// import_origin.go.
func readEntry(line []byte, to string, f *formats.Formats) (e Entry, m *broker.Message, err error) {
	var raw struct {
		Headers json.RawMessage `json:"headers"`
		Store   json.RawMessage `json:"store"`
	}
	if err := cmp.Or(unmarshalEntry(line, &e), json.Unmarshal(line, &raw)); err != nil {
		return e, nil, fmt.Errorf("triage: not a JSON line of an export: %w", err)
	}
	// A line with the field "store" was printed by holdfast show. It may have masked values, although its "type" does
	// not say so.
	if raw.Store != nil && bytes.Contains(line, []byte(content.Mask)) {
		return e, nil, errMasked
	}
	if err := e.checkRebuildable(); err != nil {
		return e, nil, err
	}
	e.restoreBinary()
	if e.FarTimestamp != 0 {
		e.Timestamp = time.Unix(e.FarTimestamp, 0)
	}
	m = &broker.Message{
		Body: e.Body, ID: e.MessageID, CorrelationID: e.CorrelationID, ReplyTo: e.ReplyTo, ContentType: e.ContentType,
		ContentEncoding: e.ContentEncoding, Type: e.MessageType, AppID: e.AppID, Timestamp: e.Timestamp, Priority: e.Priority,
		Origin: broker.Origin{Exchange: e.Exchange, Key: e.Key, Queue: e.OriginQueue}, Wire: e.Wire, Formats: f,
	}
	if m.Headers, err = typed.Unmarshal(raw.Headers); err != nil {
		return e, nil, fmt.Errorf("triage: %w", err)
	}
	e.keepUserAndExpiration(m)
	correctDelayQueueOrigin(&e, m)
	preserveOrigin(e, m, cmp.Or(to, e.Queue))
	_, hasFailureHeaders := m.Headers[broker.HeaderVersion]
	if e.OriginKnown && !e.QueueHearsay && !hasFailureHeaders {
		// The line has a confirmed origin, as from the broker's own record of a dead letter. An import cannot restore
		// that record, so keep the origin and the error in Holdfast's failure headers.
		// For a message without failure headers, History makes new ones that name its origin.
		capture := (&broker.Stored{Message: m}).History(broker.Target{})
		capture.FirstFailedAt = e.FailedAt
		capture.FailedAt = e.FailedAt
		capture.Error = e.Error
		capture.FirstError = e.Error
		capture.Each(func(name string, v any) { m.Headers[name] = v })
	}
	preserveGroup(e, m)
	if e.OriginHearsay { // its origin may be forged, and the imported message must say so too
		m.Headers[broker.HeaderHearsay] = true
	}
	return e, m, nil
}

// keepUserAndExpiration puts both into the headers in which every copy has them.
func (e *Entry) keepUserAndExpiration(m *broker.Message) {
	if e.UserID != "" {
		m.Headers[optional.HeaderUserID] = e.UserID
	}
	if _, there := m.Headers[broker.HeaderExpiration]; !there && e.ExpirationMS > 0 {
		m.Headers[broker.HeaderExpiration] = strconv.FormatInt(e.ExpirationMS, 10)
	}
}

// unmarshalEntry is json.Unmarshal for an entry. It also accepts times that another tool has rewritten, for example
// with a space in place of the T.
func unmarshalEntry(line []byte, e *Entry) error {
	err := json.Unmarshal(line, e)
	if !errors.As(err, new(*time.ParseError)) {
		return err
	}
	var fields map[string]json.RawMessage
	if notObject := json.Unmarshal(line, &fields); notObject != nil {
		return err
	}
	for _, name := range []string{"first_failed_at", "failed_at", "timestamp"} {
		var text string
		_ = json.Unmarshal(fields[name], &text) // the final Unmarshal reports a value that is not a string
		if at, ok := timetext.Date(text); ok {
			fields[name] = []byte(`"` + at.Format(time.RFC3339Nano) + `"`)
		}
	}
	if line, err = json.Marshal(fields); err != nil {
		return err
	}
	return json.Unmarshal(line, e)
}

// checkRebuildable refuses a line from which the message cannot be rebuilt.
func (e *Entry) checkRebuildable() error {
	switch {
	case e.Type == "message_without_hidden_values":
		return errMasked
	case e.Type != "message" || e.Queue == "":
		return errors.New("triage: no exported message")
	case len(e.Body) != e.Size:
		return fmt.Errorf("triage: its body has %d bytes, and %d when it was written: take the output of export, and change a message with edit", len(e.Body), e.Size)
	case e.Envelope != "" && e.Wire == "":
		return errors.New("triage: the message was in an envelope, which this line lacks: take the output of export")
	case e.Wire != "" && !json.Valid([]byte(e.Wire)):
		return errors.New("triage: its field wire is damaged")
	}
	return nil
}

// storedOf returns the message of a line as it was in its queue.
func storedOf(e Entry, m *broker.Message) *broker.Stored {
	s := &broker.Stored{Message: new(*m), Queue: e.Queue, DeadLettered: e.DeadLettered, Hearsay: e.OriginHearsay}
	// A driver would look up the queues to which the message's route leads. Here, the line names them.
	s.Native = dlqformat.WithBoundQueues(nil, append([]string{e.OriginQueue}, e.PossibleQueues...))
	s.Message.Origin = broker.Origin{Exchange: e.Exchange, Key: e.Key, Queue: e.OriginQueue}
	s.Capture, _ = readCapture(m) // nil if the headers are invalid
	return s
}
