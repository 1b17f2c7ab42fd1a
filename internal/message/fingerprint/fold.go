package fingerprint

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

const foldedFrames = " library frame"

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
