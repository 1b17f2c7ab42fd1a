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

// Encode is the one entry for edits: it encodes a changed Text, or the [Value.JSON] of a changed tree, as the body of m is.
// It returns the text unchanged if that is encoded already, or if the new headers declare another format.
func Encode(m *broker.Message, text []byte, headers map[string]any) ([]byte, error) {
	was, edited := Decode(m), Edited(m, text, headers)
	switch {
	case len(text) == 0, !isPlainText(text), bytes.Equal(text, m.Body), declaredFormatOf(m) != declaredFormatOf(edited):
		return text, CheckEncoded(m, text, headers)
	case bytes.Equal(text, was.Text):
		return m.Body, nil
	case was.lacksSchema(m) && isDocument(text):
		return nil, was.encodingError()
	case Decode(edited).Form() == was.Form():
		return text, nil
	}
	return was.encode(text)
}

// CheckEncoded refuses an edit that puts a text in the place of a body with a schema. It is for edits that [Encode] may not have seen.
func CheckEncoded(m *broker.Message, body []byte, headers map[string]any) error {
	if !isDocument(body) || bytes.Equal(body, m.Body) || declaredFormatOf(m) != declaredFormatOf(Edited(m, body, headers)) {
		return nil
	}
	switch was := Decode(m); {
	case was.lacksSchema(m):
		return was.encodingError()
	case was.tree != nil && !isDocument(m.Body) && Decode(Edited(m, body, headers)).tree == nil:
		return fmt.Errorf("the edited body is text, but the original is %s: give it as UTF-8, or encode it first", was.Form())
	}
	return nil
}

// isDocument reports whether a body looks like JSON or XML, in any charset that an editor may have chosen.
func isDocument(body []byte) bool {
	text := WithoutBOM(body)
	return !hasControls(text) && (json.Valid(text) || bytes.IndexAny(text, "{[<") == 0)
}

// lacksSchema tells a binary format that could not be read from a broken text, which an edit may replace.
func (b Body) lacksSchema(m *broker.Message) bool {
	mediaType := declaredFormatOf(m).mediaType
	switch {
	case b.Problem == nil, strings.Contains(mediaType, "json"), strings.Contains(mediaType, "xml"), strings.HasPrefix(mediaType, "text/"):
		return false
	case len(framesOf(m, b.Text)) > 0, b.binaryReader(m, mediaType) != nil:
		return true
	}
	return hasControls(b.Text) && !startsAsJSON(b.Text)
}

func (b Body) encodingError() error {
	return fmt.Errorf("the edit cannot be encoded, because the original could not be read: %w. Fix that, or encode it first and give that file with --body", b.Problem)
}
