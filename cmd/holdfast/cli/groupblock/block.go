// Package groupblock prints failed messages as one block for each group, so that a list, a replay and a discard name
// the same failure in the same way:
//
//	56  TaxError: no rate for order #                     e03ae33fa455
//	    in with_tax (tax.py) ← handle (checkout.py)
//	    7m to 16s ago; 55 held, 1 parked
//
// A group is the messages that failed for the same reason. Its title is their error, with # for what differs between
// them. [Collector] makes a [Block] for each group of the messages that a command reads, and [Print] writes the blocks.
package groupblock

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/rivo/uniseg"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/operations/columns"
)

const (
	errorWidth    = 48 // to which short errors are padded, so that the ids line up
	minErrorWidth = 20 // on a narrow terminal
	minCountWidth = 4
	gapWidth      = 2 // between the count, the error and the id
)

// Block describes one group. The caller must have masked the secrets in its texts. They may contain control characters,
// which are escaped when they are printed.
type Block struct {
	ID       string
	Count    int64
	AtLeast  bool   // messages that were not read may add to Count
	Headline string // the error, followed by the stack frames in which it happened

	// Only [Print] shows these. Each may be empty.
	Example string        // the error of one message, if Headline says too little
	Details string        // when the messages failed, and where they are
	Lead    *columns.Lead // a value that most of the messages share, if they have no error
	Hint    string        // how to get a more useful error; may have several lines
}

// CountText formats a count. atLeast says that messages which were not read may add to it.
func CountText(n int64, atLeast bool) string {
	if atLeast {
		return "at least " + textfmt.Number(n)
	}
	return textfmt.Number(n)
}

// OfStored describes a group of the failure store. The store has already masked its secrets.
func OfStored(g *failures.Group) Block {
	return Block{ID: g.ID, Count: g.Count, Headline: WithQueues(cmp.Or(g.Headline, g.Title), g.Queues), Example: g.Example, Hint: g.Hint}
}

// WithQueues fills in the queue of a headline such as "rejected, from #". queues counts the group's messages by the
// queue in which they failed. If there are several, it fills in their number.
func WithQueues[N int | int64](headline string, queues map[string]N) string {
	names := slices.Collect(maps.Keys(queues))
	switch {
	case len(names) > 1:
		return fingerprint.WithQueue(headline, textfmt.Count(len(names), "queue"))
	case len(names) == 1 && names[0] != "":
		return fingerprint.WithQueue(headline, names[0])
	}
	return headline
}

// PrintShort writes one line for each of the largest groups to w, which is the Stdout or Stderr of p.
func PrintShort(p *cmdutil.Printer, w io.Writer, blocks []Block) error {
	l := newLayout(p, blocks)
	var lines []string
	for _, b := range l.shown {
		lines = append(lines, l.firstLine(b))
	}
	return write(w, append(lines, l.othersSummary()...))
}

// Print writes the whole blocks of the largest groups to stdout, with an empty line before each.
func Print(p *cmdutil.Printer, blocks []Block) error {
	l := newLayout(p, blocks)
	var lines []string
	for _, b := range l.shown {
		lines = append(lines, "", l.firstLine(b))
		if b.Example != "" {
			lines = append(lines, l.indented("for example: "+b.Example))
		}
		if frames := fingerprint.Place(b.Headline); frames != "" {
			lines = append(lines, p.Dim(l.indented(frames)))
		}
		if b.Details != "" {
			lines = append(lines, l.indented(b.Details))
		}
		if b.Lead != nil {
			lines = append(lines, l.indented(b.Lead.Text()))
		}
		for hint := range strings.Lines(b.Hint) { // not cut, because people copy from it
			lines = append(lines, l.indent()+render.Printable(strings.TrimSuffix(hint, "\n")))
		}
	}
	if summary := l.othersSummary(); len(summary) > 0 {
		lines = append(lines, "")
		lines = append(lines, summary...)
	}
	return write(p.Stdout, lines)
}

// Ages says when the first and the last message failed. It is empty if last is zero.
func Ages(first, last, now time.Time) string {
	oldest, newest := render.Age(first, now), render.Age(last, now)
	switch {
	case last.IsZero():
		return ""
	case first.IsZero(), oldest == newest:
		return newest + " ago"
	}
	return oldest + " to " + newest + " ago"
}

func write(w io.Writer, lines []string) error {
	if len(lines) == 0 {
		return nil
	}
	_, err := fmt.Fprintln(w, strings.Join(lines, "\n"))
	return err
}

// layout has the widths that all blocks share.
type layout struct {
	shown, others []Block // the largest groups, and those that are only counted
	width         int     // of the terminal; 0 is no limit
	countWidth    int
}

func newLayout(p *cmdutil.Printer, blocks []Block) layout {
	blocks = slices.Clone(blocks)
	slices.SortStableFunc(blocks, func(a, b Block) int { return cmp.Compare(b.Count, a.Count) })
	n := min(len(blocks), render.MaxGroups)
	l := layout{shown: blocks[:n], others: blocks[n:], width: p.TextWidth(), countWidth: minCountWidth}
	for _, b := range blocks {
		l.countWidth = max(l.countWidth, len(CountText(b.Count, b.AtLeast))+1) // a space precedes even the longest count
	}
	return l
}

func (l layout) indent() string { return strings.Repeat(" ", l.countWidth+gapWidth) }

func (l layout) indented(text string) string {
	return render.Truncate(l.indent()+render.Printable(text), l.width)
}

// firstLine has the count, the error and the id. On a narrow terminal it shortens the error, and never the id, which
// people copy.
func (l layout) firstLine(b Block) string {
	id := render.Printable(b.ID)
	title := render.Printable(fingerprint.ShortTitle(b.Headline))
	titleWidth := errorWidth
	if l.width > 0 {
		roomForTitle := max(l.width-len(l.indent())-gapWidth-uniseg.StringWidth(id), minErrorWidth)
		title = render.Truncate(title, roomForTitle)
		titleWidth = min(titleWidth, roomForTitle)
	}
	line := fmt.Sprintf("%*s  %s  %s", l.countWidth, CountText(b.Count, b.AtLeast), render.Pad(title, titleWidth), id)
	return strings.TrimRight(line, " ")
}

// othersSummary returns a line that counts the messages of the groups that are left out, so that the counts still add
// up. It returns nil if all groups are shown.
func (l layout) othersSummary() []string {
	if len(l.others) == 0 {
		return nil
	}
	var messages int64
	for _, b := range l.others {
		messages += b.Count
	}
	atLeast := slices.ContainsFunc(l.others, func(b Block) bool { return b.AtLeast })
	return []string{fmt.Sprintf("%*s  in %s (--output json lists all)", l.countWidth, CountText(messages, atLeast), textfmt.Count(len(l.others), "more group"))}
}
