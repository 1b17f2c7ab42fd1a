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

// typeForGroup returns the type of a message: its property, a CloudEvents header, or what its envelope says.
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

func typeInEnvelope(body []byte) string {
	has := func(key string) bool { return bytes.Contains(body, []byte(key)) }
	envelopeKeys := []string{`"specversion"`, `"pattern"`, `"job"`, `"kwargs"`} // one for each format below
	if len(body) > maxTypedBody || !slices.ContainsFunc(envelopeKeys, has) {
		return ""
	}
	var e struct {
		SpecVersion, Type, Job, DisplayName, Task string
		Pattern, Data, Kwargs                     json.RawMessage
	}
	_ = json.Unmarshal(body, &e) // a field of another type stays empty
	switch {
	case e.SpecVersion != "": // CloudEvents
		return e.Type
	case e.Kwargs != nil: // Celery's first protocol
		return e.Task
	case e.Data == nil:
		return ""
	case e.Job != "": // Laravel
		return e.DisplayName
	}
	var pattern string // NestJS has a text or an object
	_ = json.Unmarshal(e.Pattern, &pattern)
	return cmp.Or(pattern, string(e.Pattern))
}
