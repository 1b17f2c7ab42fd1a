package fingerprint

import (
	"cmp"
	"slices"
	"strings"
)

// Frame is one call in the application's own code, for display.
type Frame struct {
	Function string
	Location string // the end of the file's path, with the line if the trace has one
}

// OwnFrames returns up to n of the frames that led to an error's cause, the innermost first. It leaves out those of libraries.
func OwnFrames(text string, n int) (own []Frame) {
	text, _ = cutRecordedTitles(keepEnds(text, MaxRead, cutMark))
	_, text = cutName(text)
	text, _ = stripSidecarPrefix(strings.TrimSpace(text))
	for _, e := range readException(plainTrace(text), Line(text)).frames {
		if e.kind != applicationFrame || len(own) == n {
			continue
		}
		if f := e.displayed(); !slices.Contains(own, f) { // a recursion repeats its frames
			own = append(own, f)
		}
	}
	return own
}

func (e entry) displayed() Frame {
	function, file, _ := strings.Cut(strings.TrimSuffix(e.place, ")"), " (")
	f := Frame{Function: function, Location: cmp.Or(pathEnd(e.printedLocation()), file)}
	if strings.Contains(f.Location, f.Function+":") { // the place of an anonymous function is its file
		f.Function = ""
	}
	return Frame{Function: oneLine(f.Function, maxStatement), Location: oneLine(f.Location, maxStatement)}
}

// printedLocation is empty for PHP and Ruby, of whose frames only the place is kept.
func (e entry) printedLocation() string {
	first, second, _ := strings.Cut(e.text, "\n")
	first = strings.TrimRight(withoutMargin(first), " {,")
	switch {
	case strings.HasPrefix(first, `File "`):
		return before(after(first, `File "`), `"`) + ":" + before(after(first, `", line `), ",")
	case isGoFile(second):
		return before(strings.TrimSpace(second), " +0x")
	case hasOwnSymbols(first):
		return strings.Replace(after(first, ") in "), ":line ", ":", 1)
	case strings.Contains(first, "("):
		return withLine(before(afterLast(first, "("), ")"))
	}
	return withLine(afterLast(first, " "))
}

// withLine drops what is no location, such as the parameters of a .NET method.
func withLine(location string) string {
	if !strings.Contains(location, ":") {
		return ""
	}
	return location
}

// pathEnd keeps one directory, which tells apart files with common names.
func pathEnd(path string) string {
	parts := strings.FieldsFunc(path, func(r rune) bool { return r == '/' || r == '\\' })
	return strings.Join(parts[max(len(parts)-2, 0):], "/")
}
