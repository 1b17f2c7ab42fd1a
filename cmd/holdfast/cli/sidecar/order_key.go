package sidecar

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/message/formats"
)

// OrderKey parses the value of --order-by, and returns a function that reads this field from a message. The consumer
// runs messages with the same key one at a time, in order. The function is nil if field is empty.
//
// The function warns of the first message that lacks the field, because a typing error would silently switch the order
// off.
func OrderKey(field string, f *formats.Formats, logger *slog.Logger) (func(*holdfast.Message) string, error) {
	var read func(*holdfast.Message) string
	switch source, path, _ := strings.Cut(field, "."); {
	case field == "":
		return nil, nil
	case field == "ordering_key":
		read = holdfast.ByOrderingKey
	case field == "key":
		read = func(m *holdfast.Message) string { return m.Origin.Key }
	case field == "correlation_id":
		read = func(m *holdfast.Message) string { return m.CorrelationID }
	case source == "header" && path != "":
		read = func(m *holdfast.Message) string { return headerTextAt(m.Headers, path) }
	case source == "body" && path != "":
		read = bodyKey(path, f, logger)
	default:
		return nil, errors.New("--order-by must be ordering_key, body.FIELD, header.NAME, key or correlation_id")
	}
	var warn sync.Once
	return func(m *holdfast.Message) string {
		key := read(m)
		if key == "" {
			warn.Do(func() {
				logger.Warn("holdfast: a message lacks the field of --order-by; such messages run in any order", "field", field)
			})
		}
		return key
	}, nil
}

// unreadableKey is the key of all bodies that cannot be decoded, as while a schema registry is down. Any two of them
// may really have the same key, so they must run one at a time.
const unreadableKey = "(unreadable)"

func bodyKey(path string, f *formats.Formats, logger *slog.Logger) func(*holdfast.Message) string {
	var warn sync.Once
	return func(m *holdfast.Message) string {
		withFormats := *m
		withFormats.Formats = f
		tree, err := content.Decode(&withFormats).Tree()
		if key := keyInBody(tree, path); key != "" || err == nil { // a readable body may simply lack the field
			return key
		}
		warn.Do(func() {
			logger.Warn("holdfast: --order-by cannot read a body; such messages run one at a time, in no order with the others", "error", err)
		})
		return unreadableKey
	}
}

// keyInBody returns the value at a path such as customer.id, or "". It prefers the field with exactly this spelling.
// Otherwise several fields may match, such as the items of a list. It then takes the greatest text, so that a body
// always gives the same key.
func keyInBody(tree *content.Value, path string) (key string) {
	keepGreatest := func(v *content.Value) {
		// Own is set for an object that also counts as one value, such as an XML element with attributes.
		if kind := cmp.Or(v.Own, v).Kind; kind != content.Null && kind != content.Unreadable {
			key = max(key, v.String())
		}
	}
	exact := tree
	for name := range strings.SplitSeq(path, ".") {
		exact = exact.Member(name)
	}
	exact = cmp.Or(tree.Member(path), exact) // a field whose name is the whole path, dots included, comes first
	if exact != nil {
		keepGreatest(exact)
	} else {
		tree.At(path, keepGreatest) // calls it for each field that matches
	}
	return key
}

// headerTextAt returns the text at a path such as meta.tenant in nested headers, or "". As in Holdfast's filters, a
// name may contain dots, and its case does not matter. Of several matches it takes the greatest, because the order of a
// map is random.
func headerTextAt(tree any, path string) (text string) {
	members, _ := tree.(map[string]any)
	if value, ok := members[path]; ok {
		return keyText(value)
	}
	for name, value := range members {
		if strings.EqualFold(name, path) {
			text = max(text, keyText(value))
			continue
		}
		nameEnd := len(name)
		beginsPath := nameEnd < len(path) && path[nameEnd] == '.' && strings.EqualFold(name, path[:nameEnd])
		if beginsPath {
			text = max(text, headerTextAt(value, path[nameEnd+1:]))
		}
	}
	return text
}

func keyText(value any) string {
	switch value := value.(type) {
	case nil:
		return ""
	case []byte:
		return string(value)
	default:
		return fmt.Sprint(value)
	}
}
