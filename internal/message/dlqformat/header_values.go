package dlqformat

import (
	"math"
	"reflect"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
)

// table holds headers. Its methods return zero for a value that is missing or unreadable.
type table map[string]any

func (t table) has(name string) bool {
	_, there := t[name]
	return there
}

// text also reads numbers, since clients disagree on their types.
func (t table) text(name string) string {
	if b, ok := t[name].([]byte); ok {
		return string(b)
	}
	switch v := reflect.ValueOf(t[name]); {
	case v.Kind() == reflect.String:
		return v.String()
	case v.CanInt():
		return strconv.FormatInt(v.Int(), 10)
	case v.CanUint():
		return strconv.FormatUint(v.Uint(), 10)
	case v.CanFloat():
		return strconv.FormatFloat(v.Float(), 'f', -1, 64)
	}
	return ""
}

// count is small enough that a sum of a few counts fits into 32 bits.
func (t table) count(name string) int {
	n, _ := strconv.Atoi(t.text(name))
	return min(max(n, 0), math.MaxInt32/4)
}

func (t table) time(name string) time.Time {
	at, _ := time.Parse(time.RFC3339Nano, t.text(name))
	return at
}

// table returns a nested table of any driver's type, without copying it.
func (t table) table(name string) table {
	v, own := reflect.ValueOf(t[name]), reflect.TypeFor[table]()
	if !v.IsValid() || !v.CanConvert(own) {
		return nil
	}
	nested, _ := v.Convert(own).Interface().(table)
	return nested
}

// exceptionClass returns the class of the last exception in a stack trace of Java or Python.
func exceptionClass(trace string) string {
	class, _, _ := strings.Cut(fingerprint.RaisedLine(trace), ":")
	if strings.ContainsAny(class, " \t") {
		return ""
	}
	return class
}

// formatException puts the parts of a .NET exception together as .NET prints them.
func formatException(class, message, stack string) string {
	if class != "" {
		if strings.HasPrefix(stack, class) {
			return stack
		}
		message = class + ": " + message
	}
	return strings.TrimSpace(message + "\n   " + strings.TrimSpace(stack))
}
