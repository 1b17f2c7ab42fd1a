package fingerprint

import (
	"regexp"
	"strings"
)

// A validator reports each field that it has refused, often with the input. The cause of such a failure is the set of
// fields and rules, so the title gets just those: "ValidationError: field Order.lines.due: missing". This file reads
// reports that are written as prose, and validation_list.go those that are lists of objects.

// maxViolations is how many entries of a validator's report are read.
const maxViolations = 200

// textReport describes one validator's report in prose.
type textReport struct {
	mark        string         // a text without these words is not searched
	field, rule *regexp.Regexp // they capture the field's path, and the rule that it has broken
}

// textReports has the known formats. [formerValidators] picks them by index, so keep their order. They read, for
// example:
//
//	pydantic:    1 validation error for Order\nlines.3.due\n  Field required [type=missing, …]
//	jsonschema:  …\nFailed validating 'minimum' in schema…\nOn instance['qty']:
//	Spring:      Field error in object 'order' on field 'qty': rejected value [0]; codes [Min.order.qty, …]
//	Jackson:     …jackson…Exception: Unrecognized field "vat" … (through reference chain: shop.Order["vat"])
var textReports = []textReport{
	{"validation error", regexp.MustCompile(`validation errors? for (\S+\n\S.*)\n  `), regexp.MustCompile(`\n  (?:Value error, (.*) \[type=|.*[\[(]type=([\w.]+))`)}, // pydantic
	{"validation error", regexp.MustCompile(`validation errors? for (\S+)\n  `), regexp.MustCompile(`\n  (.*) \[type=`)},                                             // pydantic, about a whole model
	{"\nFailed validating", regexp.MustCompile(`\nOn instance(.*):`), regexp.MustCompile(`: ('.*' is a required property)|\nFailed validating '(\w+)`)},              // jsonschema
	{"Field error in", regexp.MustCompile(`on field '([^']*)`), regexp.MustCompile(`codes \[(\w+)`)},                                                                 // Spring
	{"reference chain: ", regexp.MustCompile(`reference chain: .*?(\w+\["[^"]*)"\][^"\n]*\)`), regexp.MustCompile(`jackson\S*Exception: ([^:(\n]*)`)},                // Jackson
}

// firstViolation returns the first violation, or "".
func (r textReport) firstViolation(text string) string {
	if !strings.Contains(text, r.mark) {
		return ""
	}
	field := r.field.FindStringSubmatch(text)
	rule := r.rule.FindStringSubmatch(text)
	if field == nil || rule == nil {
		return ""
	}
	return violation(field[1], strings.Join(rule[1:], "")) // only one of the rule's groups has matched
}

func violation(field, rule string) string {
	return "field " + fieldPath(field) + ": " + oneLine(rule, maxTitle)
}

// readLine returns the cause for the line of an error. If text, the whole error, is a validator's report, the line
// becomes the set of its fields and rules. Otherwise the line is completed from text, and its lists become sets.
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

// proseViolations returns the violations in the first of [textReports] that finds any.
func proseViolations(text string) (found []string) {
	for _, r := range textReports {
		if !strings.Contains(text, r.mark) {
			continue
		}
		for _, entry := range reportEntries(text) {
			if v := r.firstViolation(entry); v != "" {
				found = append(found, v)
			}
		}
		if len(found) > 0 {
			break
		}
	}
	return found
}

// Pydantic prints a heading, and then each field's path with an indented line below it.
var (
	reportHeading = regexp.MustCompile(`validation errors for \S+\n`)
	indentedEntry = regexp.MustCompile(`(?m)^\S.*\n  .*`)
)

// reportEntries splits a report of pydantic or Spring into small reports with one violation each, because
// [textReport.firstViolation] finds only one. The whole text comes last, for the other formats.
func reportEntries(text string) (entries []string) {
	if heading := reportHeading.FindString(text); heading != "" {
		for _, entry := range indentedEntry.FindAllString(after(text, heading), maxViolations) {
			entries = append(entries, heading+entry)
		}
		return append(entries, text)
	}
	const mark = "Field error in"
	for _, entry := range strings.SplitN(text, mark, maxViolations)[1:] { // [0] is the text before the first entry
		entries = append(entries, mark+entry)
	}
	return append(entries, text)
}

// reportClass returns the error's type before the first colon of line, or "invalid" if there is none.
func reportClass(line string) string {
	class := before(line, ": ")
	if class == line || strings.ContainsAny(class, "[{") {
		return "invalid"
	}
	return class
}

// withNextLine completes a line that ends with a colon, by the next line of text unless that is a frame.
func withNextLine(line, text string) string {
	if !strings.HasSuffix(line, ":") {
		return line
	}
	next := strings.TrimSpace(before(after(after(text, line), "\n"), "\n"))
	if strings.HasPrefix(next, "at ") {
		return line
	}
	return line + prefixedIfAny(" ", next)
}

// fieldPath joins the names in a path with dots, and leaves out the positions in lists. So lines[3].sku and
// "lines",0,"sku" both become lines.sku.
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
