package fingerprint

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Folding shortens a stack trace by leaving out its least useful entries, which are mostly the frames of libraries.
// fold_rank.go ranks the entries. This file keeps as many as fit, and prints one line for each gap, such as "... 12
// library frames".

// foldedFramesMark is part of the line for a gap of library frames. It shows that a text was folded before.
const foldedFramesMark = " library frame"

// budget is the room for a trace, in bytes or in lines.
type budget struct {
	room      int                   // for the whole trace
	gapCost   int                   // what the line that replaces a run of left-out entries takes
	cost      func(text string) int // what an entry takes
	lineBytes int                   // longer lines are clipped; the cause and frames may be twice as long
	worstRank int                   // entries of a later rank are left out even if there is room
}

// fold chooses entries in the order of their ranks while they fit, and prints them in their original order.
func (t *rankedTrace) fold(b budget) string {
	order := make([]int, len(t.entries))
	for i := range order {
		order[i] = i
	}
	slices.SortStableFunc(order, func(i, j int) int { return cmp.Or(t.ranks[i]-t.ranks[j], t.orderInRank[i]-t.orderInRank[j]) })
	// At first the whole trace is one gap, between two sentinels that count as kept.
	kept := map[int]string{-1: "", len(order): ""}
	room := b.room - b.gapCost
	for _, i := range order {
		if t.ranks[i] > b.worstRank {
			break
		}
		text := t.clipped(i, b.lineBytes)
		// Keeping an entry splits its gap into two. Next to a kept entry, one of those is empty and needs no line.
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

// clipped returns the text of entry i. It shortens a long one in the middle, because many messages end with the field
// or the reason.
func (t *rankedTrace) clipped(i, maxBytes int) string {
	e := t.entries[i]
	if t.ranks[i] == rankCause || e.isFrame() {
		maxBytes *= 2
	}
	if len(e.text) <= maxBytes {
		return e.text
	}
	return cut(e.text, maxBytes*3/4) + " … " + lastBytes(e.text, maxBytes/4)
}

// print returns the kept texts, which are keyed by their entries' indexes, with a [gapLine] for each run of the others.
func (t *rankedTrace) print(kept map[int]string) string {
	var lines []string
	gapStart := 0
	for i := range len(t.entries) + 1 { // with the sentinel at the end, which closes the last gap
		text, ok := kept[i]
		if !ok {
			continue
		}
		if gapStart < i {
			lines = append(lines, gapLine(t.entries[gapStart:i]))
		}
		lines = append(lines, text)
		gapStart = i + 1
	}
	return strings.TrimRight(strings.Join(lines, "\n"), "\n")
}

// maxGapLine is the most bytes of a [gapLine] with its line break.
const maxGapLine = 36

// gapLine returns the line that replaces these entries, indented like the first of them. It counts them only if they
// are frames of libraries.
func gapLine(gap []entry) string {
	indent := "  "
	if first := gap[0].text; margin(first) > 0 {
		indent = first[:min(margin(first), 8)]
	}
	if strings.Contains(indent, "|") { // Python prints a bar in the margin of an exception group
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
		return indent + "... 1" + foldedFramesMark
	}
	return fmt.Sprintf("%s... %d%ss", indent, n, foldedFramesMark)
}

// frameCount returns how many library frames e represents: 1, or the number in a [gapLine] from an earlier fold.
func frameCount(e entry) int {
	count, _ := strings.CutPrefix(before(withoutMargin(e.text), foldedFramesMark), "... ")
	if count == "" || !isDigit(count[0]) {
		return 1
	}
	n, _ := strconv.ParseUint(count, 10, 16) // 0 if it is no number, and at most 65,535
	return int(n)
}
