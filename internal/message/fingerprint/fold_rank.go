package fingerprint

import (
	"slices"
	"strings"
)

// The ranks of a trace's entries, in the order in which they get room.
const (
	rankCause      = iota // the first line, and the innermost error
	rankOwnFrame          // the frames that decide the group
	rankHeading           // other errors of the chain, and the lines between them
	rankDetail            // the next lines of a message, and properties such as a response's status
	rankOuterFrame        // the application's other frames
	rankRaiser            // the library's frame that has raised the error
	rankText
	rankLibrary // the library's frames next to the raiser
	rankNever
)

const (
	maxDetailLines   = 4
	maxLibraryFrames = 5
)

// rankedTrace decides which entries of a trace are kept.
type rankedTrace struct {
	entries []entry
	ranks   []int
	depths  []int // within a rank, the lowest comes first
}

// rankTrace returns nil for a text without frames.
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
			t.rankText(start, end)
		} else {
			t.rankStack(start, end, hasOwn)
		}
		start = end
	}
	t.ranks[0] = rankCause
	t.rankCause(basicLine(text))
	t.rankCause(Line(text))
	return t
}

func (t *rankedTrace) rankCause(line string) {
	for i, e := range slices.Backward(t.entries) {
		if e.kind == textLine && strings.Contains(e.text, cut(line, maxStatement)) {
			t.ranks[i] = rankCause
			return
		}
	}
}

// rankStack keeps more of the libraries if the trace has nothing else: the application may be installed as a package.
func (t *rankedTrace) rankStack(start, end int, hasOwn bool) {
	stack := frames(slices.Clone(t.entries[start:end]))
	index := func(depth int) int { return start + depth }
	if slices.ContainsFunc(stack, func(e entry) bool { return isPython(e.text) }) {
		slices.Reverse(stack)
		index = func(depth int) int { return end - 1 - depth }
	}
	deciding := stack.ofApplication()
	seen := map[string]bool{}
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
		case strings.Contains(e.text, "--- End of inner"):
			rank = rankHeading
		case e.kind == libraryFrame && len(seen) == 0:
			t.depths[index(depth)] = libraries
			rank = libraryRank(libraries, hasOwn)
			libraries++
		}
		t.ranks[index(depth)] = rank
	}
}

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

func (t *rankedTrace) rankText(start, end int) {
	var above string
	if start > 0 {
		above = t.entries[start-1].text
	}
	if strings.HasSuffix(above, " {") {
		t.rankProperties(start, end)
		return
	}
	heading := start
	for i := start; i < end; i++ {
		switch text := t.entries[i].text; {
		case text == truncationMarker: // two of them would make a summary of the line between
			t.ranks[i] = rankNever
		case i == start, isHeading(text):
			heading = i
			t.ranks[i] = rankHeading
		case i-heading <= maxDetailLines:
			t.ranks[i] = rankDetail
		default:
			t.ranks[i] = rankText
		}
		t.depths[i] = min(i-heading, end-1-i)
	}
}

func isHeading(line string) bool {
	return isErrorLine(cut(line, maxTitle)) || hasAnyPrefix(withoutMargin(line),
		"Caused by:", "[cause]:", "[errors]:", "Traceback (", "The above exception", "During handling", "goroutine ", "+-")
}

// tellingProperties are worth keeping among the hundreds that Node prints for the error of an HTTP client.
var tellingProperties = wordSet("code status statusCode data body detail details message errors issues")

func (t *rankedTrace) rankProperties(start, end int) {
	top := margin(t.entries[start].text)
	telling := -1      // the index of the telling property that is open
	inRequest := false // what the client has sent may hold credentials
	for i := start; i < end; i++ {
		text := t.entries[i].text
		name := before(withoutMargin(text), ":")
		if margin(text) <= top {
			inRequest = hasAnyPrefix(name, "config", "options", "req")
		}
		if telling >= 0 && margin(text) <= margin(t.entries[telling].text) {
			telling = -1
		}
		isNearTop := margin(text) <= top+2 // a property of the error, or one level below, such as response.data
		isWorthKeeping := !inRequest && isNearTop && tellingProperties[name]
		if telling < 0 && isWorthKeeping {
			telling = i
		}
		t.ranks[i] = propertyRank(text, top)
		if telling >= 0 {
			t.ranks[i] = min(t.ranks[i], rankDetail)
			t.depths[i] = i - telling
		}
	}
	t.ranks[end-1] = min(t.ranks[end-1], rankHeading)
}

func propertyRank(line string, top int) int {
	switch {
	case margin(line) > top:
		return rankNever
	case isHeading(line):
		return rankHeading
	}
	return rankText
}
