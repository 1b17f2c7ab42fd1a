package dlqformat

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// ErrorFieldHint suggests a field of a JSON body that may have the error, or returns "".
func ErrorFieldHint(body []byte) string {
	for _, name := range slices.Sorted(maps.Keys(members(body))) {
		if errorLike.MatchString(name) && !strings.Contains(name, ".") {
			return fmt.Sprintf("if the body's field %s says why, give --error-header body.%[1]s", name)
		}
	}
	return ""
}
