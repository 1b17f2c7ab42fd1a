package fingerprint

import (
	"slices"
	"strings"
)

// To shorten a stack trace, fold.go leaves out its least useful entries (frames and other lines). This file ranks them.

// The ranks of a trace's entries, in the order in which they get room.
const (
	rankCause      = iota // the first line, and the innermost error
	rankOwnFrame          // the frames that decide the group
	rankHeading           // other errors of the chain, and the lines between them
	rankDetail            // the next lines of a message, and properties such as a response's status
	rankOuterFrame        // the application's other frames
	rankRaiser            // the library's frame that has raised the error
	rankText              // any other line
	rankLibrary           // the library's frames next to the raiser
	rankNever             // left out even if there is room
)

const (
	maxDetailLines   = 4 // below each heading
	maxLibraryFrames = 5 // in each stack, with the raiser
)

// rankedTrace is a trace with a rank for each entry. Its three slices are parallel.
type rankedTrace struct {
	entries []entry
	ranks   []int
	depths  []int // the order within a rank: the lowest gets room first
}

// rankTrace parses and ranks a trace. It returns nil for a text without frames.
func rankTrace(text string) *rankedTrace {
	if isOneLine(text) {
		return nil
	}
	entries := parseTrace(strings.TrimRight(plainTrace(text), "\n"))
	if !slices.ContainsFunc(entries, entry.isFrame) {
		return nil
	}
	t := &rankedTrace{entries: entries, ranks: make([]int, len(entries)), depths: make([]int, len(entries))}
	hasOwn := len(frames(entries).ofApplication()) > 0
	for start := 0; start < len(entries); { // each run of text lines, or of frames
		isText := entries[start].kind == textLine
		end := start
		for end < len(entries) && isText == (entries[end].kind == textLine) {
			end++
		}
		if isText {
			t.rankLines(start, end)
		} else {
			t.rankStack(start, end, hasOwn)
		}
		start = end
	}
	t.ranks[0] = rankCause
	t.rankAsCause(basicLine(text))
	t.rankAsCause(Line(text)) // may be another line, as in a chain of Python exceptions
	return t
}

// rankAsCause gives the best rank to the last text entry that contains the start of line.
func (t *rankedTrace) rankAsCause(line string) {
	for i, e := range slices.Backward(t.entries) {
		if e.kind == textLine && strings.Contains(e.text, cut(line, maxStatement)) {
			t.ranks[i] = rankCause
			return
		}
	}
}

// rankStack ranks a run of frames, entries[start:end]. Of the libraries' frames, it considers only those between the
// error and the application's innermost frame. hasOwn says whether the trace has any frame of the application.
func (t *rankedTrace) rankStack(start, end int, hasOwn bool) {
	stack := frames(slices.Clone(t.entries[start:end]))
	// stack has the innermost frame first, which Python prints last. index turns a depth in it into an index of entries.
	index := func(depth int) int { return start + depth }
	if slices.ContainsFunc(stack, func(e entry) bool { return isPython(e.text) }) {
		slices.Reverse(stack)
		index = func(depth int) int { return end - 1 - depth }
	}
	deciding := stack.ofApplication()
	seen := map[string]bool{} // the application's frames so far; a recursion repeats them
	libraries := 0
	for depth, e := range stack {
		rank := rankNever
		switch {
		case e.kind == applicationFrame && !seen[e.text]:
			t.depths[index(depth)] = len(seen)
			seen[e.text] = true
			rank = rankOuterFrame
			if slices.Contains(deciding, e) {
				rank = rankOwnFrame
			}
		case strings.Contains(e.text, "--- End of inner"): // .NET's line between two stacks
			rank = rankHeading
		case e.kind == libraryFrame && len(seen) == 0:
			t.depths[index(depth)] = libraries
			rank = libraryRank(libraries, hasOwn)
			libraries++
		}
		t.ranks[index(depth)] = rank
	}
}

// libraryRank ranks a library's frame by its distance from the error. If the trace has no frame of the application,
// more are kept: the application may be installed as a package, and so look like a library.
func libraryRank(depth int, hasOwn bool) int {
	switch {
	case depth == 0:
		return rankRaiser
	case !hasOwn:
		return rankText
	case depth < maxLibraryFrames:
		return rankLibrary
	}
	return rankNever
}

// rankLines ranks a run of text lines, entries[start:end].
func (t *rankedTrace) rankLines(start, end int) {
	var above string
	if start > 0 {
		above = t.entries[start-1].text
	}
	if strings.HasSuffix(above, " {") { // Node prints an error's properties in braces after its last frame
		t.rankProperties(start, end)
		return
	}
	heading := start
	for i := start; i < end; i++ {
		switch text := t.entries[i].text; {
		case text == truncationMarker: // a line between two of these would later be read as the cause
			t.ranks[i] = rankNever
		case i == start, isHeading(text):
			heading = i
			t.ranks[i] = rankHeading
		case i-heading <= maxDetailLines:
			t.ranks[i] = rankDetail
		default:
			t.ranks[i] = rankText
		}
		t.depths[i] = min(i-heading, end-1-i) // the middle of a long text is the first to be left out
	}
}

// isHeading reports whether a line begins an error, or links two errors of a chain.
func isHeading(line string) bool {
	return isErrorLine(cut(line, maxTitle)) || hasAnyPrefix(withoutMargin(line),
		"Caused by:", "[cause]:", "[errors]:", "Traceback (", "The above exception", "During handling", "goroutine ", "+-")
}

// usefulProperties are worth keeping among the hundreds that Node prints for the error of an HTTP client.
var usefulProperties = wordSet("code status statusCode data body detail details message errors issues")

// rankProperties ranks the indented properties that Node prints below an error. It prefers [usefulProperties] with all
// that is nested in them, such as data in:
//
//	config: { … },
//	response: {
//	  data: { reason: 'no such postcode' }
//	}
func (t *rankedTrace) rankProperties(start, end int) {
	top := margin(t.entries[start].text) // the indentation of the error's own properties
	useful := -1                         // the index of the useful property within which the loop is, or -1
	inRequest := false                   // within the client's request, which may hold credentials
	for i := start; i < end; i++ {
		text := t.entries[i].text
		name := before(withoutMargin(text), ":")
		if margin(text) <= top {
			inRequest = hasAnyPrefix(name, "config", "options", "req")
		}
		if useful >= 0 && margin(text) <= margin(t.entries[useful].text) {
			useful = -1
		}
		isNearTop := margin(text) <= top+2 // a property of the error, or one level below, such as response.data
		isWorthKeeping := !inRequest && isNearTop && usefulProperties[name]
		if useful < 0 && isWorthKeeping {
			useful = i
		}
		t.ranks[i] = propertyRank(text, top)
		if useful >= 0 {
			t.ranks[i] = min(t.ranks[i], rankDetail)
			t.depths[i] = i - useful
		}
	}
	t.ranks[end-1] = min(t.ranks[end-1], rankHeading) // the last line, such as the closing brace
}

// propertyRank ranks a line among an error's properties, before [usefulProperties] are considered. top is the
// indentation of those that are not nested.
func propertyRank(line string, top int) int {
	switch {
	case margin(line) > top:
		return rankNever
	case isHeading(line):
		return rankHeading
	}
	return rankText
}
