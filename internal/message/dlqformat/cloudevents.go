package dlqformat

import (
	"bytes"
	"encoding/json"
	"strconv"
)

// CloudEventPrefix returns the prefix of a CloudEvent's headers, such as "ce-" for ce-id, or "" for another message.
// That is the binary mode of CloudEvents, in which attributes are headers. Each protocol has its own prefix.
func CloudEventPrefix(headers map[string]any) string {
	h := table(headers)
	for _, prefix := range []string{"ce-", "ce_", "cloudEvents:", "cloudEvents_"} {
		if h.text(prefix+"id") != "" && h.text(prefix+"source") != "" {
			return prefix
		}
	}
	return ""
}

func binaryCloudEventID(h table) string {
	prefix := CloudEventPrefix(h)
	if prefix == "" {
		return ""
	}
	return cloudEventID(h.text(prefix+"source"), h.text(prefix+"id"))
}

// structuredCloudEventID returns the id of a CloudEvent in structured mode, whose attributes are in the JSON body, or
// "". It recognises one by the four required attributes, because many producers set no content type.
func structuredCloudEventID(body []byte) string {
	var event map[string]json.RawMessage // a struct would ignore the case of names, and take "ID" for "id"
	if !bytes.Contains(body, []byte(`"specversion"`)) || json.Unmarshal(body, &event) != nil {
		return ""
	}
	var id, source, version, eventType string
	required := map[string]*string{"id": &id, "source": &source, "specversion": &version, "type": &eventType}
	for name, value := range required {
		if json.Unmarshal(event[name], value) != nil || *value == "" {
			return ""
		}
	}
	return cloudEventID(source, id)
}

// cloudEventID includes the source, because an event's id is unique only within it.
func cloudEventID(source, id string) string { return strconv.Quote(source) + " " + id }
