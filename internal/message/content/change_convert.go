package content

import (
	"cmp"
	"errors"
	"regexp"
	"strconv"
	"strings"
)

// Types are those to which a value can be converted, by their names.
var Types = map[string]Kind{"number": Number, "text": String, "string": String, "boolean": Bool, "bool": Bool}

// paddedNumber has the sign, and the digits without leading zeros.
var paddedNumber = regexp.MustCompile(`^(?:\+|(-))?0*(\d+(?:\.\d+)?(?:[eE][-+]?\d+)?)$`)

// Converted returns the text of a single value as JSON of another kind. A number keeps all its digits.
func Converted(text string, to Kind) (string, error) {
	if to == String {
		return quoted(text), nil
	}
	text = strings.TrimSpace(text)
	if to == Bool {
		b, err := strconv.ParseBool(text)
		if err != nil {
			return "", errors.New("its value is not true, false, 1 or 0")
		}
		return strconv.FormatBool(b), nil
	}
	parts := paddedNumber.FindStringSubmatch(text)
	if parts == nil {
		return "", errors.New("its value is not a number such as 3 or -1.5")
	}
	return parts[1] + parts[2], nil
}

// convertEntry converts each item of a list, and leaves null as it is.
func (s *splicer) convertEntry(e jsonEntry, depth int) error {
	text := string(s.text[e.value:e.end])
	switch kindOf(text[0]) {
	case Null, Types[s.Value]:
		return s.replace(e.value, e.end, text)
	case Object:
		return ErrObject
	case List:
		return cmp.Or(s.replace(e.value, e.value, ""), s.changeJSON(e.value, e.typed, "", depth+1)) // an empty one counts as found
	case String:
		text = (&jsonReader{rest: text}).text()
	}
	value, err := Converted(text, Types[s.Value])
	if err != nil {
		return err
	}
	return s.replace(e.value, e.end, value)
}
