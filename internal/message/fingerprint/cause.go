package fingerprint

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
)

const (
	outerMark = " — causing "
	placeMark = " — in "
	maxPlace  = 100
)

// cause is what an error text says, with its values.
type cause struct {
	line  string // what went wrong
	outer string // the error that wraps it, if line alone says too little
	place string // where in the application

	unsorted string // line before its lists became sets; empty for a validator's report
}

// withoutData starts again from the unsorted line, because sorting tears a list from the words around it.
func (c cause) withoutData() cause {
	unsorted := cmp.Or(c.unsorted, c.line)
	switch line := withoutData(unsorted); {
	case hasStatement(line):
		c.line = line
	case line != unsorted:
		c.line = withSets(line)
	}
	c.outer = withoutData(c.outer)
	return c
}

// readable undoes the sorting of a statement, whose commas make no list.
func (c cause) readable() cause {
	if c.line != c.unsorted && hasStatement(c.unsorted) {
		c.line = withoutRows(c.unsorted)
	}
	return c
}

// Line finds the line that names the cause, with its values.
func Line(text string) string { return Read(text).Line() }

// RaisedLine is like [Line], but for Python it is the exception that was raised last, not its cause.
func RaisedLine(text string) string { return basicLine(text) }

// summary is the cause in one line.
func (c cause) summary(mostPerError int) string {
	return cut(c.line, mostPerError) + labelled(outerMark, cut(c.outer, mostPerError)) + labelled(placeMark, c.place)
}

// rules are the steps of reading an error that differ between releases.
type rules struct {
	readLine  func(line, text string) cause
	readTrace func(text, line string) cause
}

var currentRules = rules{readLine: readLine, readTrace: readTrace}

const assignedCauseMark = "  cause: "

// assignedCause matches an error that Node prints as an ordinary property, because it was not given to the constructor.
var assignedCause = regexp.MustCompile(`((?:\n|\\n)  +)cause: ([\w.]*(?:rror|xception)[\w \[\]]*: )`)

// readCurrent adds to the steps that are shared with release dedfd39e.
func readCurrent(text string) cause {
	if strings.Contains(text, assignedCauseMark) {
		text = assignedCause.ReplaceAllString(text, "${1}[cause]: $2")
	}
	return currentRules.read(text)
}

func (r rules) read(text string) cause {
	if strings.HasPrefix(text, "the worker said ") {
		text = cmp.Or(after(text, ": "), text)
	}
	line := pageTitle(basicLine(text), text)
	if slices.Contains(killedPrefixes, line) {
		return cause{line: line}
	}
	if isOneLine(text) {
		return r.readLine(withoutInput(line), text)
	}
	// Between two markers, the line is a [cause.summary] that was written when the text was shortened.
	isSummary := strings.Contains(text, truncationMarker) && strings.Contains(text, truncationMarker+"\n"+line+"\n"+truncationMarker)
	if isSummary {
		rest, place, _ := strings.Cut(line, placeMark)
		return cause{line: before(rest, outerMark), outer: after(rest, outerMark), place: oneLine(place, maxPlace)}
	}
	text, _ = stripSidecarPrefix(strings.TrimSpace(text))
	return r.readTrace(plainTrace(text), line)
}

// withoutInput drops the piece of input that a runtime prints without clear bounds.
func withoutInput(line string) string {
	if name := after(line, "No enum constant "); name != "" && !strings.HasSuffix(name, `"`) {
		value := afterLast(before(name, " "), ".") + labelled(" ", after(name, " "))
		return strings.TrimSuffix(line, value) + `"` + value + `"`
	}
	// Node quotes a piece of the JSON without escaping it: Unexpected token 'x', "{"a": x}" is not valid JSON
	head, rest, _ := strings.Cut(line, "Unexpected token '")
	hasUnclearQuotes := strings.Contains(rest, "', ") && strings.Count(rest, `"`) != 2
	if hasUnclearQuotes || strings.HasSuffix(rest, "valid JSON") {
		return head + "Unexpected token '" + before(rest, "', ") + `', "…" is not valid JSON`
	}
	return line
}
