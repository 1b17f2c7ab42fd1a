package failures

import (
	"encoding/json"
	"reflect"
	"strings"
)

// scrubValue cleans all free text in a record, so that new fields are covered. Typed texts, such as stages, stay.
func (v valueMatcher) scrubValue(r reflect.Value) {
	switch kind := r.Kind(); {
	case kind == reflect.Struct:
		for i := range r.NumField() {
			if f := r.Type().Field(i); (f.IsExported() || f.Anonymous) && !oneOf(f.Name, "ID", "Root", "Queue", "Broker") {
				v.scrubValue(r.Field(i))
			}
		}
	case !r.CanSet() || r.IsZero():
	case kind == reflect.Pointer:
		v.scrubValue(r.Elem())
	case kind == reflect.Interface:
		r.Set(v.scrubbed(r.Elem()))
	case kind == reflect.Slice:
		for i := range r.Len() {
			v.scrubValue(r.Index(i))
		}
	case kind == reflect.Map:
		v.scrubMap(r)
	case oneOf(r.Type(), reflect.TypeFor[string](), reflect.TypeFor[Filter]()):
		r.SetString(v.scrub(r.String()))
	}
}

func (v valueMatcher) scrubbed(r reflect.Value) reflect.Value {
	clean := reflect.New(r.Type()).Elem()
	clean.Set(r)
	v.scrubValue(clean)
	return clean
}

// scrubMap adds up the counts of keys that become equal.
func (v valueMatcher) scrubMap(r reflect.Value) {
	clean := reflect.MakeMap(r.Type())
	for _, old := range r.MapKeys() {
		key, value := v.scrubbed(old), v.scrubbed(r.MapIndex(old))
		if other := clean.MapIndex(key); other.IsValid() && value.CanInt() {
			value.SetInt(value.Int() + other.Int())
		}
		clean.SetMapIndex(key, value)
	}
	r.Set(clean)
}

func recordScrubber[T any](t *tx, v valueMatcher) func(string) string {
	return func(text string) string {
		var record T
		d := json.NewDecoder(strings.NewReader(text))
		if d.UseNumber(); !json.Valid([]byte(text)) || d.Decode(&record) != nil {
			return v.scrub(text)
		}
		before := t.encodeRecord(&record)
		v.scrubValue(reflect.ValueOf(&record).Elem())
		if after := t.encodeRecord(&record); after != before {
			return after
		}
		return text
	}
}

func (e *eraser) scrubTexts(t *tx) error {
	e.scrubColumn(t, "{groups}", "record", recordScrubber[groupRecord](t, e.valueMatcher))
	e.scrubColumn(t, "{plans}", "record", recordScrubber[planRecord](t, e.valueMatcher))
	e.scrubColumn(t, "{memos}", "value", recordScrubber[any](t, e.valueMatcher))
	policy := queryValue[string](t, `SELECT value FROM {settings} WHERE name = 'policy'`)
	e.scrubColumn(t, "{settings}", "value", func(text string) string {
		if text == policy { // what is hidden must stay so
			return text
		}
		return recordScrubber[any](t, e.valueMatcher)(text)
	})
	e.scrubColumn(t, "{items}", "note", e.scrub)
	e.scrubColumn(t, "{places}", "trouble", e.scrub)
	e.scrubColumn(t, "{audit}", "why", e.scrub)
	e.scrubColumn(t, "{audit}", "detail", e.scrub)
	return nil
}

func (e *eraser) scrubColumn(t *tx, table, column string, scrub func(string) string) {
	var text string
	changes := map[string]string{}
	t.Each(`SELECT `+column+` FROM `+table+` WHERE `+column+` <> ''`, nil, sqlArgs{&text}, func() {
		if clean := scrub(text); clean != text {
			changes[text] = clean
			e.Texts++
		}
	})
	if !e.Erased || len(changes) == 0 {
		return
	}
	if table == "{audit}" { // no other transaction sees the log without its trigger
		off, on := `ALTER TABLE {audit} DISABLE TRIGGER unchanged`, `ALTER TABLE {audit} ENABLE TRIGGER unchanged`
		if e.file != nil {
			off, on = `DROP TRIGGER {audit_update}`, queryValue[string](t, `SELECT sql FROM sqlite_master WHERE name = '{audit_update}'`)
		}
		t.Exec(off)
		defer t.Exec(on)
	}
	for old, clean := range changes {
		t.Exec(`UPDATE `+table+` SET `+column+` = $1 WHERE `+column+` = $2`, clean, old)
	}
}
