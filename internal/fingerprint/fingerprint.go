// Package fingerprint computes the group of a failed message from its error text. It finds the line that names the cause,
// and replaces the parts that differ between messages.
//
// The result depends only on the text. So the consumer that logs a failure, and a tool that reads the parked message a
// day later, get the same group.
package fingerprint

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"
)

// hashVersion is hashed before the title, because changed rules make different groups.
const hashVersion = "1 "

// ID names the group that a failure with this text belongs to: 12 hexadecimal digits. The text cannot be recovered
// from it.
func ID(text string) string {
	sum := sha256.Sum256([]byte(hashVersion + Title(text)))
	return hex.EncodeToString(sum[:6])
}

// Title is the text of a group: one line, in which # stands for what differs between its
// messages. It may hold whatever else was in the text: escape it before a terminal sees it.
func Title(text string) string {
	s := scanner{in: Line(text)}
	if title := s.scan(); title != "" {
		return title
	}
	return "(an error without a text)"
}

// Value is the text for which the # at one byte of a title stands.
type Value struct {
	At   int
	Text string
}

// Values returns what [Title] has replaced, in order.
func Values(text string) []Value {
	s := scanner{in: Line(text), values: []Value{}}
	title := s.scan()
	return slices.DeleteFunc(s.values, func(v Value) bool { return v.At >= len(title) || title[v.At] != '#' })
}
