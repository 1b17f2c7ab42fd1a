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

// OwnFrames returns up to n of the frames that led to an error's cause, the innermost first. It leaves out those of
// libraries. text is the error with its stack trace.
func OwnFrames(text string, n int) (own []Frame) {
	text, _ = cutRecordedTitles(keepEnds(text, MaxRead, cutMark))
	_, text = cutName(text)
	text, _ = stripSidecarPrefix(strings.TrimSpace(text))
	for _, e := range readException(plainTrace(text), Line(text)).frames {
		if e.kind != applicationFrame || len(own) == n {
			continue
		}
		if f := e.toFrame(); !slices.Contains(own, f) { // a recursion repeats its frames
			own = append(own, f)
		}
	}
	return own
}

// toFrame converts an application's frame, whose place is "function (file)" or only one of those.
func (e entry) toFrame() Frame {
	function, file, _ := strings.Cut(strings.TrimSuffix(e.place, ")"), " (")
	f := Frame{Function: function, Location: cmp.Or(pathEnd(e.printedLocation()), file)}
	if strings.Contains(f.Location, f.Function+":") { // the place of an anonymous function is its file
		f.Function = ""
	}
	// Each part gets as much room as a source line gets in a title.
	return Frame{Function: oneLine(f.Function, maxStatement), Location: oneLine(f.Location, maxStatement)}
}

// printedLocation returns the file and line as the trace prints them. It is empty for PHP and Ruby, because their
// parsers do not keep a frame's text.
func (e entry) printedLocation() string {
	first, second, _ := strings.Cut(e.text, "\n")
	first = strings.TrimRight(withoutMargin(first), " {,")
	switch {
	case strings.HasPrefix(first, `File "`): // Python: File "tax.py", line 17, in rate
		return before(after(first, `File "`), `"`) + ":" + before(after(first, `", line `), ",")
	case isGoFile(second): // Go, on the next line: /src/tax.go:17 +0x1d
		return before(strings.TrimSpace(second), " +0x")
	case hasApplicationSymbols(first): // .NET: at Tax.Rate() in C:\Tax.cs:line 17
		return strings.Replace(after(first, ") in "), ":line ", ":", 1)
	case strings.Contains(first, "("): // Java or Node: at Tax.rate(Tax.java:17)
		return locationIfItHasLine(before(afterLast(first, "("), ")"))
	}
	return locationIfItHasLine(afterLast(first, " ")) // Node, without a function: at /src/index.js:4:3
}

// locationIfItHasLine returns "" for text without ":LINE", such as the parameters of a .NET method.
func locationIfItHasLine(location string) string {
	if !strings.Contains(location, ":") {
		return ""
	}
	return location
}

// pathEnd returns a file's name with its directory, which distinguishes files with common names.
func pathEnd(path string) string {
	parts := strings.FieldsFunc(path, func(r rune) bool { return r == '/' || r == '\\' })
	return strings.Join(parts[max(len(parts)-2, 0):], "/")
}
