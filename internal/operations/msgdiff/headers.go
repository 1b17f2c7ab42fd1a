package msgdiff

import (
	"fmt"
	"maps"
	"reflect"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/typed"
	"github.com/holdfast-mq/holdfast/triage"
)

// changedHeaders returns the names of the headers that an edit changes.
func changedHeaders(m *broker.Stored, e triage.Edit) []string {
	before := m.Message.Headers
	names := slices.AppendSeq(slices.Collect(maps.Keys(before)), maps.Keys(e.Headers))
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool {
		was, had := before[name]
		is, has := e.Headers[name]
		return had == has && reflect.DeepEqual(typed.Plain(was), typed.Plain(is))
	})
}

// CheckHeader returns an error if an edit cannot set or remove a header of this name.
func CheckHeader(m *broker.Message, name string) error {
	if _, had := m.Headers[name]; !had && isSetProperty(m, name) {
		return fmt.Errorf("%s is a property of this message, and an edit changes only the body and headers", name)
	}
	return nil
}

// isSetProperty reports whether m has the property that most brokers keep in a header of this name. On the copy, the
// property would overwrite such a header.
func isSetProperty(m *broker.Message, name string) bool {
	if name == "Timestamp" {
		return !m.Timestamp.IsZero()
	}
	properties := map[string]string{
		"Message-Id": m.ID, "Nats-Msg-Id": m.ID, "Correlation-Id": m.CorrelationID, "Reply-To": m.ReplyTo,
		"Content-Type": m.ContentType, "Content-Encoding": m.ContentEncoding, "Type": m.Type, "App-Id": m.AppID,
	}
	return properties[name] != ""
}
