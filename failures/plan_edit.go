package failures

import (
	"bytes"
	"cmp"
	"encoding/json"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/content"
)

// A replay can change the copies that it sends: one message by an [Edit], or each of them by [Request].Changes. This
// file applies and previews both, and keeps a wrong edit from staying in a message.

// Edit is a message that a person has written. In a replay, it replaces body and headers. The
// message id and the record of failures stay, and so does the stored original.
type Edit struct {
	Body    []byte         `json:"-"`
	Headers map[string]any `json:"-"`

	// If Key or ContentType is empty, the original's is used.
	Key         string `json:"-"`
	ContentType string `json:"-"`

	// What names the changes, such as "body, header tenant".
	What string `json:"what"`
}

// check refuses an edit of the stored message that is too long, that contradicts its encoding, or that breaks its JSON.
func (e *Edit) check(stored *broker.Stored, kind Kind) error {
	m := stored.Message
	if len(e.Body) > MaxEdit && !bytes.Equal(e.Body, m.Body) {
		return errorf(ErrInvalid, "an edited body has at most %d bytes, not %d", MaxEdit, len(e.Body))
	}
	edited := &broker.Message{Body: e.Body, Headers: e.Headers, ContentType: cmp.Or(e.ContentType, m.ContentType)}
	if kind != Answer { // a reply does not get the encoding of its request
		edited.ContentEncoding = m.ContentEncoding
	}
	err := content.Check(m, edited) // the body must fit its declared compression, charset and type
	if err == nil && kind != Answer && edited.ContentType == m.ContentType {
		err = content.CheckEncoded(m, e.Body, e.Headers) // JSON or XML must not replace a binary format
	}
	if err == nil && kind != Answer {
		err = content.CheckWrapper(stored, e.Body) // of an error report, a replay sends only the message inside
	}
	if err == nil && edited.ContentType == "" && json.Valid(m.Body) { // undeclared JSON must stay JSON
		err = content.CheckJSON(e.Body)
	}
	if err != nil {
		return errorf(ErrInvalid, "%v", err)
	}
	return nil
}

// message returns the edit's headers, content type and key as a message, so that they can be stored in an envelope.
func (e *Edit) message() *broker.Stored {
	return &broker.Stored{Message: &broker.Message{Headers: e.Headers, ContentType: e.ContentType, Origin: broker.Origin{Key: e.Key}}}
}

// loadEdit fills in the fields of the plan's [Edit] that its record lacks. They stay empty if retention has removed the
// edit along with its message.
func (p *planRecord) loadEdit(t *tx) {
	if e := p.Edit; e != nil {
		var encodedHeaders []byte
		t.Each(`SELECT envelope, body FROM {edits} WHERE plan_id = $1`, sqlArgs{p.ID}, sqlArgs{&encodedHeaders, &e.Body}, func() {
			m := decodeEnvelope(encodedHeaders, nil).Message
			e.Headers = m.Headers
			e.ContentType = m.ContentType
			e.Key = m.Origin.Key
		})
	}
}
