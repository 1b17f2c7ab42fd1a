package scrub

import (
	"reflect"
	"slices"
)

// Records takes a value out of structs, maps and lists.
type Records struct {
	Matcher
	KeepFields []string     // by name
	TextType   reflect.Type // has free text too, like string
}

// Clean changes all free text behind a pointer, so that new fields are covered. Texts of other types stay.
func (v Records) Clean(record any) { v.scrubValue(reflect.ValueOf(record).Elem()) }

func (v Records) scrubValue(r reflect.Value) {
	switch kind := r.Kind(); {
	case kind == reflect.Struct:
		for i := range r.NumField() {
			if f := r.Type().Field(i); (f.IsExported() || f.Anonymous) && !slices.Contains(v.KeepFields, f.Name) {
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
	case r.Type() == reflect.TypeFor[string](), r.Type() == v.TextType:
		r.SetString(v.Scrub(r.String()))
	}
}

func (v Records) scrubbed(r reflect.Value) reflect.Value {
	clean := reflect.New(r.Type()).Elem()
	clean.Set(r)
	v.scrubValue(clean)
	return clean
}

// scrubMap adds up the counts of keys that become equal.
func (v Records) scrubMap(r reflect.Value) {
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
