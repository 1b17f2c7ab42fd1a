package scrub

import (
	"reflect"
	"slices"
)

// Records takes a value out of structs, maps and lists.
type Records struct {
	Matcher
	KeepFields []string     // the names of struct fields that stay unchanged
	KeepKeys   []string     // the same for the members of a JSON object that was decoded into a map[string]any
	TextType   reflect.Type // a named string type that is scrubbed too
}

// Clean scrubs, in place, the strings that the pointer record leads to. It works by reflection, so that a field which
// is added later is covered too. Unexported fields, KeepFields, and named string types other than TextType, stay
// unchanged.
func (s Records) Clean(record any) { s.scrubValue(reflect.ValueOf(record).Elem()) }

func (s Records) scrubValue(v reflect.Value) {
	switch kind := v.Kind(); {
	case kind == reflect.Struct:
		for i := range v.NumField() {
			f := v.Type().Field(i)
			isReachable := f.IsExported() || f.Anonymous
			if isReachable && !slices.Contains(s.KeepFields, f.Name) {
				s.scrubValue(v.Field(i))
			}
		}
	case !v.CanSet() || v.IsZero(): // nothing to change
	case kind == reflect.Pointer:
		s.scrubValue(v.Elem())
	case kind == reflect.Interface:
		v.Set(s.scrubbed(v.Elem()))
	case kind == reflect.Slice:
		for i := range v.Len() {
			s.scrubValue(v.Index(i))
		}
	case kind == reflect.Map:
		s.scrubMap(v)
	case v.Type() == reflect.TypeFor[string](), v.Type() == s.TextType:
		v.SetString(s.Scrub(v.String()))
	}
}

// scrubbed scrubs a shallow copy of v. Reflection cannot change a map's entries or an interface's content in place.
func (s Records) scrubbed(v reflect.Value) reflect.Value {
	clean := reflect.New(v.Type()).Elem()
	clean.Set(v)
	s.scrubValue(clean)
	return clean
}

// scrubMap scrubs keys and values. If two keys become equal and the values are integers, it adds those up.
func (s Records) scrubMap(v reflect.Value) {
	clean := reflect.MakeMap(v.Type())
	isJSONObject := v.Type() == reflect.TypeFor[map[string]any]()
	for _, old := range v.MapKeys() {
		if isJSONObject && slices.Contains(s.KeepKeys, old.String()) {
			clean.SetMapIndex(old, v.MapIndex(old))
			continue
		}
		key, value := s.scrubbed(old), s.scrubbed(v.MapIndex(old))
		if other := clean.MapIndex(key); other.IsValid() && value.CanInt() {
			value.SetInt(value.Int() + other.Int())
		}
		clean.SetMapIndex(key, value)
	}
	v.Set(clean)
}
