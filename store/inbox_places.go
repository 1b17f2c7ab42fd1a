package store

// One id can reach an inbox from two places. After a rename they do the same work, and the second message is a
// duplicate. Otherwise each must run. The inbox cannot tell which, so a person declares it.

import (
	"cmp"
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
	a, b := p.Against(other)
	return a == b
}

// Against returns p and other as they are compared, and as a [Work] names them. A part that only one knows is taken to be
// equal. Topics ([TypeInTopic]) count only if the types are equal without them, and then take the place of the types. So one
// declaration for two topics settles all their keys. The SQL routine compare_places has the same rule.
func (p InboxPlace) Against(other InboxPlace) (a, b InboxPlace) {
	topicA, typeA := cutTopic(p.Type)
	topicB, typeB := cutTopic(other.Type)
	a = InboxPlace{Queue: cmp.Or(p.Queue, other.Queue), Type: cmp.Or(typeA, typeB)}
	b = InboxPlace{Queue: cmp.Or(other.Queue, p.Queue), Type: cmp.Or(typeB, typeA)}
	if a.Type == b.Type && topicA != "" && topicB != "" && topicA != topicB {
		a.Type, b.Type = topicA, topicB
	}
	return a, b
}

const topicPrefix = "topic="

// TypeInTopic returns the type of a place that also has a topic: topic=TOPIC;TYPE. It matches the same type without a topic,
// which earlier records have. topic has no semicolon.
func TypeInTopic(topic, messageType string) string {
	withTopic := InboxPlace{Type: topicPrefix + topic + ";" + messageType}
	return cmp.Or(withTopic.Storable().Type, topicPrefix+topic+";")
}

func cutTopic(placeType string) (topic, messageType string) {
	if rest, hasPrefix := strings.CutPrefix(placeType, topicPrefix); hasPrefix {
		if topic, messageType, found := strings.Cut(rest, ";"); found {
			return topic, messageType
		}
	}
	return "", placeType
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
