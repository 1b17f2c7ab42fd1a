package demo

import (
	"fmt"
	"strings"
)

// maxWidth is the most columns that a line of the report takes.
const maxWidth = 78

// Report describes the counters in sentences, wrapped for a terminal of width columns. 0 means that the width is
// unknown.
func (r Result) Report(width int) string {
	outcomes := r.outcomes
	sentences := []string{
		fmt.Sprintf("%s: %d charged, %d discarded, %d parked, %d lost; %s.",
			countWithNoun(outcomes.orders, "order"), outcomes.charged, outcomes.discarded, outcomes.parked, r.Lost, r.duplicatesText()),
		fmt.Sprintf("%s: received %d = %d done + %d delayed + %d held + %d parked + %d discarded; %d of those parked were replayed.",
			r.balanceText(), r.Received, r.Done, r.Delayed, r.Held, r.Parked, r.Discarded, r.Replayed),
	}
	lineWidth := maxWidth
	if width != 0 {
		lineWidth = min(width-1, maxWidth)
	}
	var b strings.Builder
	for _, s := range sentences {
		b.WriteString(strings.Join(wrap(s, lineWidth), "\n") + "\n")
	}
	return b.String()
}

func (r Result) duplicatesText() string {
	if r.Duplicates == 0 {
		return "none came twice"
	}
	return fmt.Sprintf("%d came twice, and the second time nothing was done", r.Duplicates)
}

func (r Result) balanceText() string {
	if r.Balanced {
		return "The counters add up"
	}
	return "The counters do not add up"
}

// Problem describes the result's problem. It is empty if there is none.
func (r Result) Problem() string {
	switch {
	case r.Lost > 0:
		return countWithNoun(r.Lost, "order") + " lost: neither charged, nor discarded, nor parked"
	case !r.Balanced:
		return "the counters do not add up"
	default:
		return ""
	}
}

// wrap breaks text into lines between words.
func wrap(text string, width int) []string {
	var lines []string
	for word := range strings.FieldsSeq(text) {
		if last := len(lines) - 1; last >= 0 && len(lines[last])+1+len(word) <= width {
			lines[last] += " " + word
		} else {
			lines = append(lines, word)
		}
	}
	return lines
}
