package typed

import (
	"fmt"
	"reflect"
	"time"
	"unicode/utf8"
)

// Text writes a header's value as text, and reports whether it could. For a string or bytes that are not UTF-8, it
// returns those bytes and false.
func Text(v any) (string, bool) {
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
	case r.Kind() == reflect.String: // a named string type, such as the json.Number of an SQS attribute
		return Text(r.String())
	case r.CanConvert(decimalType):
		return fmt.Sprint(r.Convert(decimalType)), true
	case r.Kind() == reflect.Bool, r.CanInt(), r.CanUint(), r.CanFloat():
		return fmt.Sprint(v), true
	default:
		return "", false
	}
}
