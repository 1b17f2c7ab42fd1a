package failures

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// step is one thing that can happen next. wrong says which rule the step itself breaks.
type step struct {
	what  string
	to    modelState
	wrong string
}

// visitedState is a state, with the step by which the search has first reached it.
type visitedState struct {
	modelState
	from int32
	what string
}

// explore visits every state, nearest first, so the trace of a violation is as short as can be.
func (m *model) explore() (states int, violation string) {
	visits := []visitedState{{modelState: m.first(), what: "a producer commits the row"}}
	numbers := map[modelState]int32{visits[0].modelState: 0}
	sources := [][]int32{nil} // of the steps that need no fault: a crash must not be the only way on
	for i := int32(0); int(i) < len(visits); i++ {
		from := visits[i].modelState
		for _, s := range m.next(from) {
			if s.to.faults > m.faults {
				continue
			}
			if wrong := cmp.Or(s.wrong, m.violation(&s.to)); wrong != "" {
				return len(visits), m.trace(visits, visitedState{s.to, i, s.what}, wrong)
			}
			n, seen := numbers[s.to]
			if !seen {
				n = int32(len(visits))
				numbers[s.to], visits, sources = n, append(visits, visitedState{s.to, i, s.what}), append(sources, nil)
			}
			if s.to.faults == from.faults {
				sources[n] = append(sources[n], i)
			}
		}
	}
	if i := slices.Index(m.canEnd(visits, sources), false); i >= 0 {
		return len(visits), m.trace(visits, visits[i], "no end can be reached")
	}
	return len(visits), ""
}

// canEnd walks back from the ends.
func (m *model) canEnd(visits []visitedState, sources [][]int32) []bool {
	can := make([]bool, len(visits))
	var todo []int32
	for i := range visits {
		if can[i] = m.atEnd(&visits[i].modelState); can[i] {
			todo = append(todo, int32(i))
		}
	}
	for i := 0; i < len(todo); i++ {
		for _, from := range sources[todo[i]] {
			if !can[from] {
				can[from], todo = true, append(todo, from)
			}
		}
	}
	return can
}

func (m *model) trace(visits []visitedState, last visitedState, wrong string) string {
	way := []visitedState{last}
	for v := last; v != visits[0]; v = visits[v.from] {
		way = append(way, visits[v.from])
	}
	slices.Reverse(way)
	var text strings.Builder
	text.WriteString(wrong + ":")
	for i, v := range way {
		fmt.Fprintf(&text, "\n%2d. %s\n    -> %s", i+1, v.what, m.describe(&v.modelState))
	}
	return text.String()
}
