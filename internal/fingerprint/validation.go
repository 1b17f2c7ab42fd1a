package fingerprint

import (
	"regexp"
	"strings"
)

// fieldMark stands before the field that a validator has refused.
const fieldMark = ": field "

// validators find the first field and rule in a report. The mark spares other texts the search.
var validators = []struct {
	mark        string
	field, rule *regexp.Regexp
}{
	{"validation error", regexp.MustCompile(`validation errors? for (\S+\n\S.*)\n  `), regexp.MustCompile(`\n  (?:Value error, (.*) \[type=|.*[\[(]type=([\w.]+))`)}, // pydantic
	{"validation error", regexp.MustCompile(`validation errors? for (\S+)\n  `), regexp.MustCompile(`\n  (.*) \[type=`)},                                             // pydantic, about a whole model
	{`"loc"`, regexp.MustCompile(`"loc": ?\[([^\]]*)`), regexp.MustCompile(`"type": ?"([\w.]+)"`)},                                                                   // FastAPI
	{`"path"`, regexp.MustCompile(`"path": ?\[([^\]]*)`), regexp.MustCompile(`"(?:code|type)": ?"([\w.]+)"`)},                                                        // zod, Joi
	{"instancePath", regexp.MustCompile(`instancePath"?: ?["']([^"']*)`), regexp.MustCompile(`(?s)instancePath.*?message"?: ?(?:"([^"]*)|'([^']*))`)},                // Ajv
	{"\nFailed validating", regexp.MustCompile(`\nOn instance(.*):`), regexp.MustCompile(`: ('.*' is a required property)|\nFailed validating '(\w+)`)},              // jsonschema
	{"propertyPath=", regexp.MustCompile(`propertyPath=([^,]*)`), regexp.MustCompile(`interpolatedMessage='([^']*)`)},                                                // Bean Validation
	{"Field error in", regexp.MustCompile(`on field '([^']*)`), regexp.MustCompile(`codes \[(\w+)`)},                                                                 // Spring
	{"reference chain: ", regexp.MustCompile(`reference chain: .*?(\w+\["[^"]*)"\][^"\n]*\)`), regexp.MustCompile(`jackson\S*Exception: ([^:(\n]*)`)},                // Jackson
}

// withField replaces the line of a validator's report with its first field and rule.
func withField(line, text string) string {
	for _, v := range validators {
		if !strings.Contains(text, v.mark) {
			continue
		}
		if field, rule := v.field.FindStringSubmatch(text), v.rule.FindStringSubmatch(text); field != nil && rule != nil {
			class := before(line, ": ")
			if class == line || strings.ContainsAny(class, "[{") {
				class = "invalid"
			}
			return class + fieldMark + fieldPath(field[1]) + ": " + oneLine(strings.Join(rule[1:], ""), maxTitle)
		}
	}
	return withNextLine(line, text)
}

// withNextLine completes a line that only announces what follows.
func withNextLine(line, text string) string {
	if !strings.HasSuffix(line, ":") {
		return line
	}
	next := strings.TrimSpace(before(after(after(text, line), "\n"), "\n"))
	if strings.HasPrefix(next, "at ") {
		return line
	}
	return line + labelled(" ", next)
}

// fieldPath joins the names in a path with dots, and leaves out the positions in lists.
func fieldPath(path string) string {
	var names []string
	for name := range strings.FieldsFuncSeq(path, func(r rune) bool { return r <= ' ' || strings.ContainsRune(`"',./[]`, r) }) {
		if !isDigit(name[0]) {
			names = append(names, name)
		}
	}
	if len(names) == 0 {
		return "(root)"
	}
	return strings.Join(names, ".")
}
