package content

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
)

// Edited returns a copy of m with another body and other headers.
func Edited(m *broker.Message, body []byte, headers map[string]any) *broker.Message {
	edited := *m
	edited.Body = body
	edited.Headers = headers
	return &edited
}

// Encode turns an edited text into a body in the same format as that of m. text is a changed [Body.Text], or the
// [Value.JSON] of a changed tree. headers are the message's headers after the edit.
//
// It returns text unchanged if that is encoded already, or if the new headers declare another format.
func Encode(m *broker.Message, text []byte, headers map[string]any) ([]byte, error) {
	original, edited := Decode(m), Edited(m, text, headers)
	switch {
	case len(text) == 0, !isPlainText(text), bytes.Equal(text, m.Body), declaredFormatOf(m) != declaredFormatOf(edited):
		// There is nothing to encode, because text is empty, binary, or the original body itself. Or the headers now
		// declare another format.
		return text, CheckEncoded(m, text, headers)
	case bytes.Equal(text, original.Text): // nothing was edited
		return m.Body, nil
	case original.isUndecodedBinary(m) && looksLikeJSONOrXML(text):
		return nil, original.encodingError()
	case Decode(edited).Form() == original.Form(): // text has the original's layers already, or there are none
		return text, nil
	}
	return original.encode(text)
}

// CheckEncoded refuses an edit that replaces a body in a binary format with JSON or XML, unless the new headers declare
// another format. Call it for a new body that may not have gone through [Encode].
func CheckEncoded(m *broker.Message, body []byte, headers map[string]any) error {
	if !looksLikeJSONOrXML(body) || bytes.Equal(body, m.Body) || declaredFormatOf(m) != declaredFormatOf(Edited(m, body, headers)) {
		return nil
	}
	original := Decode(m)
	if original.isUndecodedBinary(m) {
		return original.encodingError()
	}
	// Decode sets tree if it has read a binary format. That format may also lie within a JSON envelope, and such a body
	// may be replaced with JSON.
	wasBinary := original.tree != nil && !looksLikeJSONOrXML(m.Body)
	if wasBinary && Decode(Edited(m, body, headers)).tree == nil {
		return fmt.Errorf("the edited body is text, but the original is %s: give it as UTF-8, or encode it first", original.Form())
	}
	return nil
}

// looksLikeJSONOrXML also recognises UTF-16 with a byte order mark, in which an editor may have saved the body.
func looksLikeJSONOrXML(body []byte) bool {
	text := WithoutBOM(body)
	return !hasControlChars(text) && (json.Valid(text) || bytes.IndexAny(text, "{[<") == 0)
}

// isUndecodedBinary reports whether b, the body of m, is in a binary format that could not be decoded, as when its
// schema is missing. An edit must not replace such a body with JSON or XML, whereas it may replace a broken text.
func (b Body) isUndecodedBinary(m *broker.Message) bool {
	mediaType := declaredFormatOf(m).mediaType
	declaresText := strings.Contains(mediaType, "json") || strings.Contains(mediaType, "xml") ||
		strings.HasPrefix(mediaType, "text/")
	switch {
	case b.Problem == nil, declaresText:
		return false
	// The body has a schema id, or a binary content type.
	case len(framesOf(m, b.Text)) > 0, b.binaryReader(m, mediaType) != nil:
		return true
	}
	return hasControlChars(b.Text) && !startsAsJSON(b.Text) // JSON with a control character is a broken text
}

func (b Body) encodingError() error {
	return fmt.Errorf("the edit cannot be encoded, because the original could not be read: %w. Fix that, or encode it first and give that file with --body", b.Problem)
}
