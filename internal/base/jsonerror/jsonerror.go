// Package jsonerror explains the mistakes that people make when they write JSON by hand.
package jsonerror

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"unicode/utf8"
)

// Explain adds the cause to an error from decoding text, if the mistake is a common one.
func Explain(text []byte, err error) error {
	cause := ""
	syntax, isSyntax := errors.AsType[*json.SyntaxError](err)
	switch {
	case errors.Is(err, io.EOF):
		cause = "the file is empty"
	case errors.Is(err, io.ErrUnexpectedEOF):
		cause = "the file ends in the middle of the JSON"
	case isSyntax && syntax.Offset > 0 && syntax.Offset <= int64(len(text)):
		_, size := utf8.DecodeLastRune(text[:syntax.Offset]) // Offset is just after the wrong character
		at := int(syntax.Offset) - size
		cause = syntaxCause(bytes.TrimSpace(text[:at]), text[at:])
	}
	if cause == "" {
		return err
	}
	return fmt.Errorf("%s: %w", cause, err)
}

// syntaxCause names the mistake at the start of rest, or returns "". before is the text that precedes it.
func syntaxCause(before, rest []byte) string {
	switch {
	case bytes.IndexAny(rest, "/#") == 0:
		return "JSON has no comments"
	case bytes.IndexAny(rest, "'“”‘’") == 0:
		return "JSON needs straight double quotes"
	case bytes.IndexAny(rest, "]}") == 0 && bytes.HasSuffix(before, []byte(",")):
		return "JSON allows no comma after the last entry"
	case bytes.HasPrefix(rest, []byte("\u00a0")):
		return "replace the no-break space with an ordinary one"
	case rest[0] == 0:
		return "the file has zero bytes in it, so save it as UTF-8"
	}
	return ""
}
