package sidecar

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/internal/content"
)

// OrderKey returns the function for --order-by, or nil if field is empty. It warns of the first message without the field,
// because a typing error would switch the order off.
func OrderKey(field string, logger *slog.Logger) (func(*holdfast.Message) string, error) {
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
		read = func(m *holdfast.Message) string { return textAt(m.Headers, path) }
	case source == "body" && path != "":
		read = func(m *holdfast.Message) string { return keyInBody(m, path) }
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

// keyInBody prefers the field with exactly this path. Among others it takes the largest, which is the same each time.
func keyInBody(m *holdfast.Message, path string) (key string) {
	take := func(v *content.Value) {
		if kind := cmp.Or(v.Own, v).Kind; kind != content.Null && kind != content.Unreadable {
			key = max(key, v.String())
		}
	}
	tree, _ := content.Decode(m).Tree() // an unreadable body has no key
	exact := tree
	for name := range strings.SplitSeq(path, ".") {
		exact = exact.Member(name)
	}
	exact = cmp.Or(tree.Member(path), exact)
	if exact != nil {
		take(exact)
	} else {
		tree.At(path, take)
	}
	return key
}

// textAt follows a path of names with dots between them. As in a filter, a name may contain dots, and its case does not matter.
func textAt(tree any, path string) (text string) {
	members, _ := tree.(map[string]any)
	if value, ok := members[path]; ok {
		return keyText(value)
	}
	for name, value := range members { // max, so that several matches give the same key each time
		if strings.EqualFold(name, path) {
			text = max(text, keyText(value))
		} else if n := len(name); n < len(path) && path[n] == '.' && strings.EqualFold(name, path[:n]) {
			text = max(text, textAt(value, path[n+1:]))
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
