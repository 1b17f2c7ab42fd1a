package browsecmd

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/groupblock"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/queuesession"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/operations/coverage"
)

// textPrinter writes the text of holdfast parked to stdout: the headlines, a block for each group of messages that have
// the same error, and perhaps the table of single messages.
type textPrinter struct {
	*cmdutil.Runtime
	session *queuesession.Session
	req     *parkedRequest
	scan    *scanResult
	facts   *textFacts
}

func (p textPrinter) print(summaries []queuesession.Summary, groups []listedGroup) (err error) {
	heads := headlines{req: p.req, scan: p.scan, summaries: summaries}
	for _, line := range heads.lines(groups) {
		fmt.Fprintln(p.Stdout, p.Heading(render.Printable(line.text)))
		for _, letters := range line.unnamed { // Dead letters that do not say in which queue they have failed.
			fmt.Fprintln(p.Stdout, "  "+render.Printable(letters.String()))
		}
	}
	for _, e := range errorsWithoutGroup(summaries, p.facts.postponed.Blocks(), groups) {
		fmt.Fprintln(p.Stdout, render.Truncate("  "+e.State+": "+render.Printable(e.Error), p.TextWidth()))
	}
	if p.scan.hasFoundAny() {
		err = groupblock.Print(&p.Printer, p.blocks(heads, groups))
	} else {
		_, err = fmt.Fprintln(p.Stdout, p.emptyAnswer(summaries))
		p.NoteEmbeddedFolder()
	}
	if p.scan.listed > 0 && p.req.showsTable(p.scan.listed) {
		fmt.Fprintln(p.Stdout)
		err = errors.Join(err, p.PrintTable(messageTable(p.tableRows())))
	}
	return err
}

func (p textPrinter) blocks(heads headlines, groups []listedGroup) (all []groupblock.Block) {
	needsSources := !heads.alreadyNameTheSource()
	for _, g := range groups {
		block := p.facts.failed.Block(g.Group)
		block.AtLeast = p.scan.mayHaveMoreOf(g.Group)
		block.Lead = p.facts.leads.Of(g.Group) // For a group without an error: a value that most of its messages share.
		var details []string
		if needsSources {
			details = append(details, topSources(g.Queues))
		}
		details = append(details, p.agesText(g), p.statesText(g))
		block.Details = strings.Join(slices.DeleteFunc(details, func(part string) bool { return part == "" }), "; ")
		all = append(all, block)
	}
	return all
}

// agesText says when the messages of g have failed. It mentions undated ones, because those may be newer than the rest.
func (p textPrinter) agesText(g listedGroup) string {
	ages := groupblock.Ages(g.First, g.Last, p.Now())
	if ages != "" && g.undatedCount > 0 {
		ages += fmt.Sprintf(", and %d at an unknown time", g.undatedCount)
	}
	return ages
}

// statesText returns a text such as "55 held, 1 parked". A single state gets no count, which would repeat the group's.
func (p textPrinter) statesText(g listedGroup) string {
	var parts []string
	for _, state := range textfmt.LargestFirst(g.states) {
		text := state
		if len(g.states) > 1 {
			text = groupblock.CountText(g.states[state], p.scan.mayHaveMoreOf(g.Group)) + " " + state
		}
		if state == stateHeld {
			text += queuesession.HoldEndText(g.lastHeld, p.Now())
		}
		parts = append(parts, text)
	}
	return strings.Join(parts, ", ")
}

// topSources lists the work queues with the most messages, as in "orders + billing + 2 more".
func topSources(counts map[string]int) string {
	all := sortedKeys(counts)
	slices.SortStableFunc(all, func(a, b string) int { return counts[b] - counts[a] })
	for i, name := range all {
		all[i] = render.Printable(cmp.Or(name, "unknown queue"))
	}
	if len(all) > maxNames {
		const named = maxNames - 1
		all = append(all[:named], fmt.Sprintf("%d more", len(all)-named))
	}
	return strings.Join(all, " + ")
}

func (p textPrinter) tableRows() (rows []messageRow) {
	ids := newIDChooser(p.req, p.scan, p.facts)
	hasOneSource := len(p.scan.sourcesWithMessages()) == 1
	for _, m := range p.facts.messages {
		id, canShorten := ids.of(m.Entry)
		rows = append(rows, messageRow{listedMessage: m, id: id, shortensID: canShorten && p.StdoutTerminal, hasOneSource: hasOneSource, now: p.Now()})
	}
	return rows
}

// emptyAnswer says that nothing was found. It names what was read and what was not, so that it is no false all-clear.
func (p textPrinter) emptyAnswer(summaries []queuesession.Summary) string {
	var read []string
	for _, q := range p.scan.browsed {
		read = append(read, q.Queue)
	}
	if len(read) == 0 {
		read = p.req.sources
	}
	if len(read) == 0 {
		read = []string{"this broker (no parked or dead-letter queue was found)"}
	}
	scope := p.session.Scope(read...) // What the answer covers. A gap is something that it does not cover.
	for _, gap := range p.scan.unreportedGaps {
		scope.AddGap(gap.String())
	}
	scope.AddGapIf(p.scan.hasUndecidedByFilter(), coverage.Unchecked)
	hasUncounted := slices.ContainsFunc(summaries, func(s queuesession.Summary) bool { return s.FailedAtLeast })
	scope.AddGapIf(hasUncounted, "some messages could not be counted")

	subject := coverage.Messages(p.req.isFiltered())                  // What the answer says that there are none of.
	countsNoSource := len(summaries) == 0 && !p.req.namesFailureQueue // so what waits with a consumer is unknown
	mayFailElsewhere := len(p.scan.browsed) == 0 || p.scan.hasSuspects || countsNoSource ||
		slices.ContainsFunc(summaries, func(s queuesession.Summary) bool { return s.MayHaveFailed || s.HasUnseen })
	if subject == coverage.Failures && mayFailElsewhere {
		subject = coverage.Parked // Say only that nothing is parked, and not that nothing has failed.
	}
	return scope.Empty(subject)
}
