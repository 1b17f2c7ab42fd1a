package store

// One id can reach an inbox from two places. After a rename they do the same work, and the second message is a
// duplicate. Otherwise each must run. The inbox cannot tell which, so a person declares it.

import (
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
)

// maxPlace is the width of the columns for a queue and a type on MySQL, in bytes.
const maxPlace = 1024

// InboxPlace is where a message came from. An empty part is unknown, and matches any other.
type InboxPlace struct {
	Queue string
	Type  string
}

// Storable returns p without a part that is not text of at most 1,024 bytes. A producer chooses the type, so such a
// value must not fail the message.
func (p InboxPlace) Storable() InboxPlace {
	for _, part := range []*string{&p.Queue, &p.Type} {
		if len(*part) > maxPlace || !IsText(*part) {
			*part = ""
		}
	}
	return p
}

// Matches reports whether p and other are equal in each part that both know.
func (p InboxPlace) Matches(other InboxPlace) bool {
	matches := func(a, b string) bool { return a == b || a == "" || b == "" }
	return matches(p.Queue, other.Queue) && matches(p.Type, other.Type)
}

// InboxPlaces is a list of places as the tables have it, and as their SQL reads it: QUEUE:TYPE in hex, with spaces between them.
type InboxPlaces string

// List returns the places.
func (ps InboxPlaces) List() (list []InboxPlace) {
	for place := range strings.FieldsSeq(string(ps)) {
		queueHex, typeHex, _ := strings.Cut(place, ":")
		queue, _ := hex.DecodeString(queueHex) // only With and the stores' SQL write it
		kind, _ := hex.DecodeString(typeHex)
		list = append(list, InboxPlace{Queue: string(queue), Type: string(kind)})
	}
	return list
}

// With returns the list with p at its end.
func (ps InboxPlaces) With(p InboxPlace) InboxPlaces {
	return InboxPlaces(strings.TrimSpace(fmt.Sprintf("%s %x:%x", ps, p.Queue, p.Type)))
}

// WithoutLast undoes [InboxPlaces.With].
func (ps InboxPlaces) WithoutLast() InboxPlaces {
	return ps[:max(strings.LastIndexByte(string(ps), ' '), 0)]
}

// Work declares whether two places do the same work when one id comes from both. Their order does not matter. If neither
// has a type, it is about two whole queues, or about all types of one queue if the queues are equal.
type Work struct {
	Consumer   string
	One, Other InboxPlace
	Same       bool
}

// Validate returns [ErrConfig] if w could never apply to a message.
func (w Work) Validate() error {
	var problem error
	switch {
	case w.Consumer == "" || !IsText(w.Consumer):
		problem = errors.New("the consumer must be text, and not empty")
	case w.One != w.One.Storable() || w.Other != w.Other.Storable():
		problem = fmt.Errorf("a queue or a type must be text of at most %d bytes", maxPlace)
	case (w.One.Queue == "") != (w.Other.Queue == "") || (w.One.Type == "") != (w.Other.Type == ""):
		problem = errors.New("a queue or a type is given for only one of the two places")
	case w.One == w.Other && (w.One.Type != "" || w.One.Queue == ""):
		problem = errors.New("the two places are equal")
	default:
		return nil
	}
	return fmt.Errorf("%w: %w", ErrConfig, problem)
}
