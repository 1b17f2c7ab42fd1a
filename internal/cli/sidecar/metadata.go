package sidecar

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
)

// metadataField is one name and value that the service gets beside the body.
type metadataField struct{ name, value string }

// fieldsOf describes m, in a fixed order. Empty facts are left out.
func metadataOf(m *holdfast.Message) []metadataField {
	all := []metadataField{
		{"Attempt", strconv.Itoa(m.Attempt)},
		{"Try", strconv.Itoa(m.Try)},
		{"Lap", strconv.Itoa(m.Lap)},
		{"Redelivered", strconv.FormatBool(m.Redelivered)},
		{"Message-Id", m.ID},
		{"Correlation-Id", m.CorrelationID},
		{"Reply-To", m.ReplyTo},
		{"Exchange", m.Origin.Exchange},
		{"Key", m.Origin.Key},
		{"Queue", m.Origin.Queue},
		{"Type", m.Type},
		{"App-Id", m.AppID},
	}
	if !m.Timestamp.IsZero() {
		all = append(all, metadataField{"Timestamp", m.Timestamp.UTC().Format(time.RFC3339)})
	}
	return slices.DeleteFunc(all, func(f metadataField) bool { return f.value == "" })
}

// headersOf returns the headers of m that can be written as text, sorted by name. That excludes Holdfast's
// headers, which metadataOf covers, and the broker's records, which are tables.
func headersOf(m *holdfast.Message) []metadataField {
	var out []metadataField
	for _, name := range slices.Sorted(maps.Keys(m.Headers)) {
		if strings.HasPrefix(strings.ToLower(name), broker.HeaderPrefix) {
			continue
		}
		if value, ok := headerText(m.Headers[name]); ok {
			out = append(out, metadataField{name, value})
		}
	}
	return out
}

func headerText(v any) (string, bool) {
	switch v := v.(type) {
	case string:
		return v, utf8.ValidString(v)
	case []byte:
		return string(v), utf8.Valid(v)
	case time.Time:
		return v.UTC().Format(time.RFC3339), true
	}
	switch r := reflect.ValueOf(v); {
	case !r.IsValid():
		return "", false
	case r.Kind() == reflect.Bool, r.CanInt(), r.CanUint(), r.CanFloat():
		return fmt.Sprint(v), true
	default:
		return "", false
	}
}
