// Package edit turns the replay of a failed message into the replay of its edited form. It is shared by the replays
// from a broker and those from the failure store.
package edit

import (
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
)

// Apply returns a copy of m's message with another body and other headers. It also adjusts replay, the action that
// would have sent m unedited.
//
// The copy keeps the headers that the failure has added, even if the new headers lack them. A driver needs them to
// learn which library has written the dead letter, and from which partition it came.
func Apply(m *broker.Stored, replay *broker.Action, body []byte, headers map[string]any) *broker.Message {
	was := deadLetterOf(m)
	// Capture has Holdfast's failure headers. They have a Reason if Holdfast has parked the message for an operator.
	notParkedByHoldfast := m.Capture == nil || m.Capture.Reason == ""
	added := dlqformat.AddedFields(was.Headers, was.Custom) // another library's failure headers that have ordinary names
	edited := *m.Message
	edited.Body = body
	edited.Headers = map[string]any{}
	for name, value := range was.Headers {
		addedByLibrary := notParkedByHoldfast && slices.Contains(added, name)
		if strings.HasPrefix(name, broker.HeaderPrefix) || broker.FailureFieldOf(m.Message, name) || addedByLibrary {
			edited.Headers[name] = value
		}
	}
	maps.Copy(edited.Headers, headers)
	if notParkedByHoldfast { // a message that Holdfast has parked is no wrapper: it has the body that its consumer got
		now := was
		now.Body = body
		now.Headers = edited.Headers
		followWrapper(was, now, replay)
	}
	return &edited
}

// followWrapper updates what the replay has taken from inside the dead letter. Some libraries wrap a failed message,
// with its headers and key, in a new body, so an edit of that body can change them. was is the dead letter before the
// edit, and now is the one after it. followWrapper may add to the headers of now.
func followWrapper(was, now dlqformat.DeadLetter, replay *broker.Action) {
	// replay.Stamp has the headers that the replay adds. Replace those from the old wrapper with those from the edited
	// one. If the edit has also set such a header on the dead letter itself, that value wins.
	for name := range dlqformat.PayloadOf(was).Headers {
		delete(replay.Stamp, name)
	}
	for name, value := range dlqformat.PayloadOf(now).Headers {
		if edited, has := now.Headers[name]; !has || reflect.DeepEqual(edited, was.Headers[name]) {
			replay.Stamp[name] = value
		}
	}
	if !dlqformat.IsKafkaRecord(was.Headers) {
		return
	}
	if key := dlqformat.Origin(now).Key; key != "" && key != dlqformat.Origin(was).Key {
		replay.Target.Key = key
	}
	// The wrapper has said which topic and partition the record came from. If the edit has replaced it with the bare
	// message, a header must tell the driver instead.
	if home := was.KafkaSource().Home(); home != "" && now.KafkaSource().Home() == "" {
		now.Headers[dlqformat.KafkaHomeHeader] = home
	}
}

// Stamp adds headers to the replay of m that say what was edited, and by whom. If m was edited before, the new
// description follows the earlier one.
func Stamp(m *broker.Message, replay broker.Action, description, by string) {
	earlier, _ := m.Headers[broker.HeaderEdited].(string)
	if raw, ok := m.Headers[broker.HeaderEdited].([]byte); ok {
		earlier = string(raw)
	}
	if earlier != "" {
		description = earlier + "; " + description
	}
	replay.Stamp[broker.HeaderEdited] = description
	replay.Stamp[broker.HeaderEditedBy] = by
}

func deadLetterOf(m *broker.Stored) dlqformat.DeadLetter {
	return dlqformat.DeadLetter{
		Queue: m.Queue, Type: m.Message.Type, Headers: m.Message.Headers, Body: m.Message.Body,
		Key: m.Message.Origin.Key, DeadLettered: m.DeadLettered != "", Custom: m.Message.Formats.Custom(),
	}
}
