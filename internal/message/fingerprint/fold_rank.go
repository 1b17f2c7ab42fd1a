package fingerprint

import (
	"slices"
	"strings"
)

// To shorten a stack trace, fold.go leaves out its least useful entries (frames and other lines). This file ranks them.

// The ranks of a trace's entries, in the order in which they get room.
const (
	rankCause         = iota // the first line, and the innermost error
	rankGroupingFrame        // the application's innermost frames, which the group's title names
	rankHeading              // other errors of the chain, and the lines between them
	rankDetail               // the next lines of a message, and properties such as a response's status
	rankCallerFrame          // the application's other frames
	rankRaisingFrame         // the library's frame that has raised the error
	rankText                 // any other line
	rankLibrary              // the library's frames next to the raising one
	rankNever                // left out even if there is room
)

const (
	maxDetailLines   = 4 // below each heading
	maxLibraryFrames = 5 // in each stack, including the raising frame
)

// rankedTrace is a trace with a rank for each entry. Its three slices are parallel.
type rankedTrace struct {
	entries     []entry
	ranks       []int
	orderInRank []int // of entries with the same rank, the lowest gets room first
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
	t := &rankedTrace{entries: entries, ranks: make([]int, len(entries)), orderInRank: make([]int, len(entries))}
	hasApplicationFrame := len(frames(entries).ofApplication()) > 0
	for start := 0; start < len(entries); { // each run of text lines, or of frames
		isText := entries[start].kind == textLine
		end := start
		for end < len(entries) && isText == (entries[end].kind == textLine) {
			end++
		}
		if isText {
			t.rankLines(start, end)
		} else {
			t.rankStack(start, end, hasApplicationFrame)
		}
		start = end
	}
	t.ranks[0] = rankCause
	// These can be two lines: in a chain of Python exceptions, the one that was raised last, and its cause.
	t.rankAsCause(basicLine(text))
	t.rankAsCause(Line(text))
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
// error and the application's innermost frame. hasApplicationFrame is about the whole trace.
func (t *rankedTrace) rankStack(start, end int, hasApplicationFrame bool) {
	stack := frames(slices.Clone(t.entries[start:end]))
	// stack has the innermost frame first, which Python prints last. A depth is an index in stack.
	entryIndex := func(depth int) int { return start + depth }
	if slices.ContainsFunc(stack, func(e entry) bool { return isPython(e.text) }) {
		slices.Reverse(stack)
		entryIndex = func(depth int) int { return end - 1 - depth }
	}
	framesInTitle := stack.ofApplication()
	seen := map[string]bool{} // the application's frames so far; a recursion repeats them
	libraryFramesSeen := 0
	for depth, e := range stack {
		rank := rankNever
		switch {
		case e.kind == applicationFrame && !seen[e.text]:
			t.orderInRank[entryIndex(depth)] = len(seen)
			seen[e.text] = true
			rank = rankCallerFrame
			if slices.Contains(framesInTitle, e) {
				rank = rankGroupingFrame
			}
		case strings.Contains(e.text, "--- End of inner"): // .NET's line between two stacks
			rank = rankHeading
		case e.kind == libraryFrame && len(seen) == 0:
			t.orderInRank[entryIndex(depth)] = libraryFramesSeen
			rank = libraryRank(libraryFramesSeen, hasApplicationFrame)
			libraryFramesSeen++
		}
		t.ranks[entryIndex(depth)] = rank
	}
}

// libraryRank ranks a library's frame by its distance from the error. If the trace has no frame of the application,
// more are kept: the application may be installed as a package, and so look like a library.
func libraryRank(depth int, hasApplicationFrame bool) int {
	switch {
	case depth == 0:
		return rankRaisingFrame
	case !hasApplicationFrame:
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
		t.orderInRank[i] = min(i-heading, end-1-i) // the middle of a long text is the first to be left out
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
	topMargin := margin(t.entries[start].text) // the indentation of the error's own properties
	usefulStart := -1                          // the index of the useful property within which the loop is, or -1
	inRequest := false                         // within the client's request, which may hold credentials
	for i := start; i < end; i++ {
		text := t.entries[i].text
		name := before(withoutMargin(text), ":")
		if margin(text) <= topMargin {
			inRequest = hasAnyPrefix(name, "config", "options", "req")
		}
		if usefulStart >= 0 && margin(text) <= margin(t.entries[usefulStart].text) {
			usefulStart = -1
		}
		isNearTop := margin(text) <= topMargin+2 // a property of the error, or one level below, such as response.data
		isWorthKeeping := !inRequest && isNearTop && usefulProperties[name]
		if usefulStart < 0 && isWorthKeeping {
			usefulStart = i
		}
		t.ranks[i] = propertyRank(text, topMargin)
		if usefulStart >= 0 {
			t.ranks[i] = min(t.ranks[i], rankDetail)
			t.orderInRank[i] = i - usefulStart
		}
	}
	t.ranks[end-1] = min(t.ranks[end-1], rankHeading) // the last line, such as the closing brace
}

// propertyRank ranks a line among an error's properties, before [usefulProperties] are considered. topMargin is the
// indentation of those that are not nested.
func propertyRank(line string, topMargin int) int {
	switch {
	case margin(line) > topMargin:
		return rankNever
	case isHeading(line):
		return rankHeading
	}
	return rankText
}
