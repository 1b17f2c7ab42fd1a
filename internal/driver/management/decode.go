package management

import (
	"encoding/json"
	"fmt"
	"io"
	"time"
)

// object is a JSON object from the API, such as one entry of a list. Its fields are decoded one by one, because they
// differ between versions of RabbitMQ. A field that is missing, or has an unexpected type, reads as the zero value, and
// does not spoil the others.
type object map[string]json.RawMessage

func readField[T any](o object, name string) T {
	var v, zero T
	raw, ok := o[name]
	if !ok {
		return zero
	}
	if err := json.Unmarshal(raw, &v); err != nil {
		return zero // and not v, which may be partly filled
	}
	return v
}

func (o object) text(name string) string  { return readField[string](o, name) }
func (o object) boolean(name string) bool { return readField[bool](o, name) }
func (o object) texts(name string) []string {
	return readField[[]string](o, name)
}

func (o object) number(name string) int64 { return int64(readField[float64](o, name)) }

func (o object) float(name string) float64 { return readField[float64](o, name) }

func (o object) arguments(name string) Arguments { return readField[Arguments](o, name) }

func (o object) object(name string) object { return readField[object](o, name) }

// timeLayouts are the forms in which the versions of RabbitMQ write a time.
var timeLayouts = []string{"2006-01-02T15:04:05.999-07:00", "2006-01-02 15:04:05", time.RFC3339Nano, "2006-01-02T15:04:05.999"}

func (o object) time(name string) time.Time {
	text := o.text(name)
	for _, form := range timeLayouts {
		if t, err := time.Parse(form, text); err == nil {
			return t.UTC()
		}
	}
	return time.Time{}
}

// decodeList calls take for each entry of a JSON array. It streams, so that a long list is not in memory twice.
func decodeList(dec *json.Decoder, take func(object)) error {
	if err := expectDelim(dec, '['); err != nil {
		return err
	}
	return decodeEntries(dec, take)
}

// decodePage calls take for each entry of one page, and returns the number of pages. A page is {"items": […],
// "page_count": N, …}. A plain array counts as the only page.
func decodePage(from io.Reader, take func(object)) (pages int, err error) {
	dec := json.NewDecoder(from)
	first, err := dec.Token()
	if err != nil {
		return 0, err
	}
	if first == json.Delim('[') {
		return 1, decodeEntries(dec, take)
	}
	if first != json.Delim('{') {
		return 0, fmt.Errorf("neither a list nor a page, but %v", first)
	}
	for dec.More() {
		name, err := dec.Token()
		if err != nil {
			return 0, err
		}
		switch name {
		case "items":
			err = decodeList(dec, take)
		case "page_count":
			err = dec.Decode(&pages)
		default:
			var other json.RawMessage
			err = dec.Decode(&other)
		}
		if err != nil {
			return 0, err
		}
	}
	return pages, expectDelim(dec, '}')
}

// decodeEntries decodes the rest of an array after its opening bracket. It insists on the closing bracket, because an
// answer that was cut off would otherwise look like a shorter list.
func decodeEntries(dec *json.Decoder, take func(object)) error {
	for dec.More() {
		var o object
		if err := dec.Decode(&o); err != nil {
			return err
		}
		take(o)
	}
	return expectDelim(dec, ']')
}

func expectDelim(dec *json.Decoder, want json.Delim) error {
	got, err := dec.Token()
	if err != nil {
		return err
	}
	if got != want {
		return fmt.Errorf("%v where %v was expected", got, want)
	}
	return nil
}

func decode(from io.Reader, v any) error { return json.NewDecoder(from).Decode(v) }
