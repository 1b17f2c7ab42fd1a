package fingerprint

import (
	"regexp"
	"strings"
)

// maxViolations is how many entries of a validator's report are read.
const maxViolations = 200

// textReport finds fields and rules in a report that is written as prose. The mark spares other texts the search.
type textReport struct {
	mark        string
	field, rule *regexp.Regexp
}

var textReports = []textReport{
	{"validation error", regexp.MustCompile(`validation errors? for (\S+\n\S.*)\n  `), regexp.MustCompile(`\n  (?:Value error, (.*) \[type=|.*[\[(]type=([\w.]+))`)}, // pydantic
	{"validation error", regexp.MustCompile(`validation errors? for (\S+)\n  `), regexp.MustCompile(`\n  (.*) \[type=`)},                                             // pydantic, about a whole model
	{"\nFailed validating", regexp.MustCompile(`\nOn instance(.*):`), regexp.MustCompile(`: ('.*' is a required property)|\nFailed validating '(\w+)`)},              // jsonschema
	{"Field error in", regexp.MustCompile(`on field '([^']*)`), regexp.MustCompile(`codes \[(\w+)`)},                                                                 // Spring
	{"reference chain: ", regexp.MustCompile(`reference chain: .*?(\w+\["[^"]*)"\][^"\n]*\)`), regexp.MustCompile(`jackson\S*Exception: ([^:(\n]*)`)},                // Jackson
}

// first returns the first violation, or "".
func (r textReport) first(text string) string {
	if !strings.Contains(text, r.mark) {
		return ""
	}
	field := r.field.FindStringSubmatch(text)
	rule := r.rule.FindStringSubmatch(text)
	if field == nil || rule == nil {
		return ""
	}
	return violation(field[1], strings.Join(rule[1:], ""))
}

func violation(field, rule string) string {
	return "field " + fieldPath(field) + ": " + oneLine(rule, maxTitle)
}

// readLine replaces the line of a validator's report with the set of its fields and rules.
func readLine(line, text string) cause {
	found := proseViolations(text)
	if len(found) == 0 {
		found = listedViolations(text)
	}
	if len(found) == 0 {
		line = withSentencesOnce(withBullets(withNextLine(line, text), text))
		return cause{line: withSets(line), unsorted: line}
	}
	return cause{line: reportClass(line) + ": " + strings.Join(sortedSet(found), "; ")}
}

func proseViolations(text string) (found []string) {
	for _, r := range textReports {
		if !strings.Contains(text, r.mark) {
			continue
		}
		for _, entry := range reportEntries(text) {
			if v := r.first(entry); v != "" {
				found = append(found, v)
			}
		}
		if len(found) > 0 {
			break
		}
	}
	return found
}

var (
	reportHeading = regexp.MustCompile(`validation errors for \S+\n`)
	indentedEntry = regexp.MustCompile(`(?m)^\S.*\n  .*`)
)

// reportEntries makes a report of each entry.
func reportEntries(text string) (entries []string) {
	if heading := reportHeading.FindString(text); heading != "" {
		for _, entry := range indentedEntry.FindAllString(after(text, heading), maxViolations) {
			entries = append(entries, heading+entry)
		}
		return append(entries, text)
	}
	const mark = "Field error in"
	for _, entry := range strings.SplitN(text, mark, maxViolations)[1:] {
		entries = append(entries, mark+entry)
	}
	return append(entries, text)
}

func reportClass(line string) string {
	class := before(line, ": ")
	if class == line || strings.ContainsAny(class, "[{") {
		return "invalid"
	}
	return class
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
