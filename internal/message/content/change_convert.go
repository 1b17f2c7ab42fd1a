package content

import (
	"errors"
	"regexp"
	"strconv"
	"strings"
)

// Types has the kinds to which a Convert can convert a value, by the names that people write.
var Types = map[string]Kind{"number": Number, "text": String, "string": String, "boolean": Bool, "bool": Bool}

// paddedNumber matches a number that may have a plus sign and leading zeros, which JSON does not allow. Its two groups
// are a minus sign, and the number without that padding.
var paddedNumber = regexp.MustCompile(`^(?:\+|(-))?0*(\d+(?:\.\d+)?(?:[eE][-+]?\d+)?)$`)

// Converted converts the text of a single value to JSON of the kind to. A number keeps all its digits.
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
	minus, digits := parts[1], parts[2]
	return minus + digits, nil
}

// convertEntry converts one value, or each item if it is a list. Null stays null.
func (s *splicer) convertEntry(e jsonEntry, depth int) error {
	text := string(s.text[e.valueStart:e.end])
	switch kindOf(text[0]) {
	case Null, Types[s.Value]:
		return s.replace(e.valueStart, e.end, text) // changes nothing, but the field then counts as found
	case Object:
		return ErrObject
	case List:
		// This changes nothing, but the list then counts as found even if it is empty.
		if err := s.replace(e.valueStart, e.valueStart, ""); err != nil {
			return err
		}
		return s.changeJSON(e.valueStart, e.decoded, "", depth+1) // a path without an index leads to every item
	case String:
		text = unquoted(text)
	}
	value, err := Converted(text, Types[s.Value])
	if err != nil {
		return err
	}
	return s.replace(e.valueStart, e.end, value)
}
