package fingerprint

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
)

// The first step of grouping: find in an error text, which may be a whole stack trace, what went wrong and where.
// Values such as ids are still in the result. The scanner masks them afterwards.

// A title has the form "LINE — causing OUTER — in PLACE", of which the last two parts are optional.
const (
	outerMark = " — causing "
	placeMark = " — in "
	maxPlace  = 100 // bytes of a place under [secondRules], or in a [cause.summary] that is read back
)

// cause is what went wrong and where, according to an error text.
type cause struct {
	line  string // the innermost error, such as "KeyError: 'sku'"
	outer string // the error that wraps it, if line alone says too little
	place string // the application's functions in which it happened, such as "pay (shop.py)"

	// unsorted is line before [withSets] sorted its lists. It may be empty, as for a validator's report.
	unsorted string
}

// withoutData removes quoted records and SQL rows from c. It starts again from the unsorted line, because sorting has
// separated the items of a list from the words around them.
func (c cause) withoutData() cause {
	unsorted := cmp.Or(c.unsorted, c.line)
	switch line := withoutData(unsorted); {
	case quotesSQL(line): // the commas in SQL make no list, so it stays unsorted
		c.line = line
	case line != unsorted:
		c.line = withSets(line)
	}
	c.outer = withoutData(c.outer)
	return c
}

// withSQLUnsorted prepares c for display. If the line quotes SQL, it undoes the sorting, which has taken the
// statement's commas for a list.
func (c cause) withSQLUnsorted() cause {
	if c.line != c.unsorted && quotesSQL(c.unsorted) {
		c.line = withoutSQLRows(c.unsorted)
	}
	return c
}

// Line returns the line of an error text that names the cause. Unlike a title, it still has its values.
func Line(text string) string { return Read(text).Line() }

// RaisedLine is like [Line], but for a chain of Python exceptions it returns the one that was raised last, not its
// cause.
func RaisedLine(text string) string { return basicLine(text) }

// summary returns c in one line that has the form of a title, but with its values.
func (c cause) summary(maxBytesPerError int) string {
	return cut(c.line, maxBytesPerError) + prefixedIfAny(outerMark, cut(c.outer, maxBytesPerError)) + prefixedIfAny(placeMark, c.place)
}

// rules holds the steps of finding a cause that differ between versions of the rules (see versions.go). In both, text
// is the whole error, and line is its [basicLine].
type rules struct {
	readLine  func(line, text string) cause // for a text of one line
	readTrace func(text, line string) cause // for a longer one
}

// latestRules find the cause from [thirdRules] on.
var latestRules = rules{readLine: readLine, readTrace: readTrace}

const assignedCauseMark = "  cause: "

// assignedCause matches an inner error that Node prints as an ordinary property, "  cause: TypeError: …". That happens
// if the cause was assigned to the error, and not passed to its constructor. Otherwise Node prints "[cause]: ".
var assignedCause = regexp.MustCompile(`((?:\n|\\n)  +)cause: ([\w.]*(?:rror|xception)[\w \[\]]*: )`)

// readCause finds the cause as [fourthRules] and later ones do: an [assignedCause] counts like any other.
func readCause(text string) cause {
	if strings.Contains(text, assignedCauseMark) {
		text = assignedCause.ReplaceAllString(text, "${1}[cause]: $2")
	}
	return latestRules.read(text)
}

// read finds the cause in an error text.
func (r rules) read(text string) cause {
	if strings.HasPrefix(text, "the worker said ") { // the sidecar's prefix, as in "the worker said park: ERROR"
		text = cmp.Or(after(text, ": "), text)
	}
	line := pageTitle(basicLine(text), text)
	if slices.Contains(killedProgramErrors, line) {
		return cause{line: line}
	}
	if isOneLine(text) {
		return r.readLine(withInputQuoted(line), text)
	}
	// A line between two truncation markers is a [cause.summary], which was put there when the text was shortened.
	isSummary := strings.Contains(text, truncationMarker) && strings.Contains(text, truncationMarker+"\n"+line+"\n"+truncationMarker)
	if isSummary {
		rest, place, _ := strings.Cut(line, placeMark)
		return cause{line: before(rest, outerMark), outer: after(rest, outerMark), place: oneLine(place, maxPlace)}
	}
	text, _ = stripSidecarPrefix(strings.TrimSpace(text))
	return r.readTrace(plainTrace(text), line)
}

// withInputQuoted repairs two errors that print a piece of the input without clear bounds. It puts that piece in
// quotes, so that the scanner masks it.
func withInputQuoted(line string) string {
	// Java prints the value as the last part of a name: No enum constant com.shop.State.PAID
	if name := after(line, "No enum constant "); name != "" && !strings.HasSuffix(name, `"`) {
		value := afterLast(before(name, " "), ".") + prefixedIfAny(" ", after(name, " "))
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
