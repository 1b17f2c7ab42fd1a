package store

// This file checks and converts the values that stores write: outbox entries, row ids and text.

import (
	"encoding/json"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"
	"uuid"
)

// Validate returns [ErrConfig] for an entry that no store can keep, with the name of
// the field and the expected value. Stores call it before they send anything, because
// an error from the database could cost the caller the transaction.
func (e *Entry) Validate() error {
	refuse := func(field, want string) error {
		return fmt.Errorf("%w: entry %q: %s: %s", ErrConfig, e.ID, field, want)
	}
	// The zero time, which means "not set", is in the year 1 and so passes.
	inRange := func(t time.Time) bool { return t.UTC().Year() >= 1 && t.UTC().Year() <= 9999 }
	switch {
	case !IsID(e.ID):
		return refuse("ID", "want a UUID in lower-case letters")
	case e.Lane < 0 || e.Lane >= Lanes:
		return refuse("Lane", fmt.Sprintf("%d: want 0 to %d", e.Lane, Lanes-1))
	case len(e.Keys) < 1 || len(e.Keys) > MaxKeys:
		return refuse("Keys", fmt.Sprintf("%d of them: want 1 to %d", len(e.Keys), MaxKeys))
	case !inRange(e.NotBefore):
		return refuse("NotBefore", "want a year from 1 to 9999")
	case !inRange(e.Expires):
		return refuse("Expires", "want a year from 1 to 9999")
	}
	if field := e.invalidTextField(); field != "" {
		return refuse(field, "want UTF-8 without a zero byte")
	}
	return nil
}

// invalidTextField names the first field that fails [IsText], or returns "" if there is none.
func (e *Entry) invalidTextField() string {
	type textField struct{ name, text string }
	fields := []textField{
		{"Destination", e.Destination},
		{"OrderingKey", e.OrderingKey},
		{"Type", e.Type},
		{"ContentType", e.ContentType},
		{"CorrelationID", e.CorrelationID},
		{"ReplyTo", e.ReplyTo},
	}
	for _, key := range e.Keys {
		fields = append(fields, textField{"Keys", key})
	}
	for name, value := range e.Headers {
		fields = append(fields, textField{"Headers", name}, textField{"Headers", value})
	}
	for _, f := range fields {
		if !IsText(f.text) {
			return f.name
		}
	}
	return ""
}

// IsID reports whether s is a UUID in its canonical form, like the ids of rows: 36 characters, in lower case, as in
// 0190a5c2-7b1e-7c3d-8f00-5a6b7c8d9e0f.
func IsID(s string) bool {
	if len(s) != 36 {
		return false
	}
	for i, c := range []byte(s) {
		switch i {
		case 8, 13, 18, 23: // between the groups of digits
			if c != '-' {
				return false
			}
		default:
			if !isLowerHex(c) {
				return false
			}
		}
	}
	return true
}

func isLowerHex(c byte) bool {
	isDigit := c >= '0' && c <= '9'
	isLetter := c >= 'a' && c <= 'f'
	return isDigit || isLetter
}

// NewID returns a UUID of version 7. Its first 48 bits are the time in milliseconds, so
// ids that are made one after another are neighbours in an index. Nothing depends on
// their order.
func NewID() string { return uuid.NewV7().String() }

// IsText reports whether every database can store s as text. PostgreSQL refuses invalid UTF-8 and zero bytes.
func IsText(s string) bool { return utf8.ValidString(s) && !strings.ContainsRune(s, 0) }

// Text returns s as valid text. It replaces invalid UTF-8 and zero bytes with U+FFFD.
func Text(s string) string {
	return strings.ReplaceAll(strings.ToValidUTF8(s, "\uFFFD"), "\x00", "\uFFFD")
}

// ClosedText encodes [Relay].Closed, the destinations to which a relay cannot publish, for a text column.
func ClosedText(closed []Closed) string {
	if len(closed) == 0 {
		return ""
	}
	text, _ := json.Marshal(closed) // never fails for this type
	return string(text)
}

// ClosedOf reads what [ClosedText] wrote. It returns what it can read, and no error: the list is only shown to people,
// and a relay of another version may write it differently.
func ClosedOf(text string) (closed []Closed) {
	_ = json.Unmarshal([]byte(text), &closed)
	return closed
}
