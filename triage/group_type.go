package triage

import (
	"bytes"
	"cmp"
	"encoding/json"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
)

// maxTypedBody is the size of the largest body that is searched for a type.
const maxTypedBody = 1 << 20

// typeForGroup returns the type of a message, by which failures without an error text are grouped. It comes from the
// message's property, a CloudEvents header, or its body.
func typeForGroup(m *broker.Message) string {
	if m.Type != "" {
		return m.Type
	}
	for _, name := range []string{"ce-type", "ce_type", "cloudEvents:type", "cloudEvents_type"} {
		switch v := m.Headers[name].(type) {
		case string:
			return v
		case []byte:
			return string(v)
		}
	}
	return typeInEnvelope(m.Body)
}

// typeInEnvelope returns the type or task that a JSON body names, in the formats of CloudEvents, Celery, Laravel and
// NestJS. It parses only a body that has one of their keys.
func typeInEnvelope(body []byte) string {
	has := func(key string) bool { return bytes.Contains(body, []byte(key)) }
	envelopeKeys := []string{`"specversion"`, `"pattern"`, `"job"`, `"kwargs"`} // one for each format below
	if len(body) > maxTypedBody || !slices.ContainsFunc(envelopeKeys, has) {
		return ""
	}
	var envelope struct {
		SpecVersion, Type, Job, DisplayName, Task string
		Pattern, Data, Kwargs                     json.RawMessage
	}
	_ = json.Unmarshal(body, &envelope) // a field of another type stays empty
	switch {
	case envelope.SpecVersion != "": // CloudEvents
		return envelope.Type
	case envelope.Kwargs != nil: // Celery's first protocol
		return envelope.Task
	case envelope.Data == nil: // both of the remaining formats have it
		return ""
	case envelope.Job != "": // Laravel
		return envelope.DisplayName
	}
	var pattern string // NestJS. If its pattern is an object, this stays empty, and the raw JSON is the type
	_ = json.Unmarshal(envelope.Pattern, &pattern)
	return cmp.Or(pattern, string(envelope.Pattern))
}
