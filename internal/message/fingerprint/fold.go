package fingerprint

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

const foldedFrames = " library frame"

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
	for start, end := 0, 0; start < len(entries); start = end {
		isText := entries[start].kind == textLine
		for end < len(entries) && isText == (entries[end].kind == textLine) {
			end++
		}
		if isText {
			t.rankText(start, end)
		} else {
			t.rankStack(start, end, hasOwn)
		}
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

// tellingProperties are worth keeping among the hundreds that Node prints for the error of an HTTP client.
var tellingProperties = wordSet("code status statusCode data body detail details message errors issues")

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
	return isErrorLine(cut(line, maxTitle)) ||
		hasAnyPrefix(withoutMargin(line), "Caused by:", "[cause]:", "[errors]:", "Traceback (", "The above exception", "During handling", "goroutine ", "+-")
}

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
		if telling < 0 && !inRequest && margin(text) <= top+2 && tellingProperties[name] {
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

// budget is the room for a trace, in bytes or in lines.
type budget struct {
	room, gapCost int
	cost          func(text string) int
	lineBytes     int // where a line is cut; the cause gets twice as much
	worstRank     int
}

// fold prints the entries that fit, and one line for each gap.
func (t *rankedTrace) fold(b budget) string {
	order := make([]int, len(t.entries))
	for i := range order {
		order[i] = i
	}
	slices.SortStableFunc(order, func(i, j int) int { return cmp.Or(t.ranks[i]-t.ranks[j], t.depths[i]-t.depths[j]) })
	kept := map[int]string{-1: "", len(order): ""}
	room := b.room - b.gapCost
	for _, i := range order {
		if t.ranks[i] > b.worstRank {
			break
		}
		text := t.clipped(i, b.lineBytes)
		cost := b.cost(text) + b.gapCost
		for _, neighbour := range []int{i - 1, i + 1} {
			if _, ok := kept[neighbour]; ok {
				cost -= b.gapCost
			}
		}
		if cost <= room {
			kept[i] = text
			room -= cost
		}
	}
	return t.print(kept)
}

// clipped shortens a long line in the middle, because many messages end with the field or the reason.
func (t *rankedTrace) clipped(i, most int) string {
	e := t.entries[i]
	if t.ranks[i] == rankCause || e.isFrame() {
		most *= 2
	}
	if len(e.text) <= most {
		return e.text
	}
	return cut(e.text, most*3/4) + " … " + lastBytes(e.text, most/4)
}

func (t *rankedTrace) print(kept map[int]string) string {
	var lines []string
	gap := 0
	for i := range len(t.entries) + 1 {
		text, ok := kept[i]
		if !ok {
			continue
		}
		if gap < i {
			lines = append(lines, gapLine(t.entries[gap:i]))
		}
		lines = append(lines, text)
		gap = i + 1
	}
	return strings.TrimRight(strings.Join(lines, "\n"), "\n")
}

// maxGapLine is the most bytes of a [gapLine] with its line break.
const maxGapLine = 36

func gapLine(gap []entry) string {
	indent := "  "
	if first := gap[0].text; margin(first) > 0 {
		indent = first[:min(margin(first), 8)]
	}
	if strings.Contains(indent, "|") { // within an exception group
		indent = before(indent, "|") + "|   "
	}
	n := 0
	for _, e := range gap {
		if e.kind == textLine || e.kind == applicationFrame {
			return indent + "... more left out"
		}
		if e.kind == libraryFrame {
			n += frameCount(e)
		}
	}
	switch n {
	case 0:
		return indent + "... more left out"
	case 1:
		return indent + "... 1" + foldedFrames
	}
	return fmt.Sprintf("%s... %d%ss", indent, n, foldedFrames)
}

// frameCount is more than 1 for frames that were folded before.
func frameCount(e entry) int {
	count, _ := strings.CutPrefix(before(withoutMargin(e.text), foldedFrames), "... ")
	if count == "" || !isDigit(count[0]) {
		return 1
	}
	n, _ := strconv.ParseUint(count, 10, 16)
	return int(n)
}
