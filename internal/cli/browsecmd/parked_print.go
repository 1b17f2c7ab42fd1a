package browsecmd

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/operations/coverage"
	"github.com/holdfast-mq/holdfast/internal/queues"
)

func (l *parkedListing) print(ctx context.Context, looked []queuesession.ListedQueue) (err error) {
	switch {
	case l.JSON():
		return l.emitGroups()
	case l.CSV():
		l.printLeftOut()
		return nil
	}
	groups := l.listedGroups()
	l.printHeadlines(groups)
	l.noteUncountedHolds()
	l.noteOtherNamespaces(ctx)
	if l.hasFoundAny() {
		err = l.printGroups(groups)
	} else {
		err = l.printNothing(looked)
	}
	if l.seen > 0 && l.showsMessages() {
		err = errors.Join(err, l.printMessages())
	}
	l.printLeftOut()
	l.advise(ctx, groups)
	return err
}

// emitGroups ends --output json.
func (l *parkedListing) emitGroups() (err error) {
	for _, s := range l.sourceStates {
		err = errors.Join(err, l.EmitJSON(s))
	}
	if l.seen == 0 {
		l.NoteEmbeddedFolder()
	}
	if err := errors.Join(err, l.emitRetries(), l.emitGaps()); err != nil {
		return err
	}
	for _, g := range l.groups.Sorted() {
		if err := l.EmitJSON(parkedGroupLine{"group", g, l.groups.Block(g).Example, l.mayHaveMore(g)}); err != nil {
			return err
		}
	}
	return nil
}

// gapLine says in --output json what was not read.
type gapLine struct {
	Type string `json:"type"` // always "not_read"
	queues.Gap
}

func (l *parkedListing) allGaps() []queues.Gap {
	gaps := slices.Concat(l.session.Coverage.Gaps, l.gaps)
	for _, s := range l.skipped {
		gaps = append(gaps, queues.Gap{Queue: s.Queue, Why: s.Why})
	}
	return gaps
}

func (l *parkedListing) emitGaps() (err error) {
	if !l.JSON() {
		return nil
	}
	for _, gap := range l.allGaps() {
		err = errors.Join(err, l.EmitJSON(gapLine{"not_read", gap}))
	}
	return err
}

func (l *parkedListing) emitRetries() (err error) {
	if l.groupsOnly {
		return nil
	}
	for _, q := range l.returning {
		err = errors.Join(err, l.EmitJSON(queueSummaryLine{Type: "summary", Queue: q.Name, Role: q.Role, Of: q.OnlySource(), Waiting: q.Messages, Sources: []*sourceSummary{}}))
	}
	return err
}

func (l *parkedListing) printNothing(looked []queuesession.ListedQueue) error {
	if vhost := app.VHostOf(l.FlagOrEnv(l.BrokerURL, cmdutil.BrokerVariables)); vhost != "" {
		l.notes = append(l.notes, fmt.Sprintf("this covers only the virtual host %q: holdfast doctor --all-vhosts looks at all", vhost))
	}
	if queuesession.OnKafka(l.Runtime) && len(l.queues) == 0 && l.session.Queues.Named.From == "" {
		l.notes = append(l.notes, "Kafka hides the topics for which your user has no permission: holdfast provision prints the ACLs")
	}
	question := coverage.Messages(!l.selection.Empty())
	if question == coverage.Failures && (len(looked) == 0 || l.suspected) {
		question = coverage.Parked
	}
	if len(l.queues) == 0 && l.session.Queues.Named.From == "" {
		l.notes = append(l.notes, "a message on which a consumer fails again and again is in no such queue: holdfast doctor looks for that, and so does holdfast queue QUEUE")
	}
	_, err := fmt.Fprintln(l.Stdout, l.scope(looked).Empty(question))
	l.NoteEmbeddedFolder()
	return err
}

// noteOtherNamespaces is for an empty answer, and for each named queue of which no failure queue was found.
func (l *parkedListing) noteOtherNamespaces(ctx context.Context) {
	var sources []string
	for _, listing := range l.session.Queues.Named.Listings {
		if listing.Source != "" && (!l.hasFoundAny() || len(listing.Kept()) == 0) {
			sources = append(sources, listing.Source)
		}
	}
	if len(l.queues) == 0 && !l.namesPlace && !l.hasFoundAny() {
		sources = []string{""}
	}
	for _, source := range sources {
		note := queuesession.NamespaceNote(ctx, l.Runtime, l.session.Driver, source)
		if note != "" && !slices.Contains(l.notes, note) {
			l.notes = append(l.notes, note)
		}
	}
}

func (l *parkedListing) printLeftOut() {
	if l.unmatched > 0 {
		l.notes = append(l.notes, fmt.Sprintf("%d more do not match the filter", l.unmatched))
	}
	if l.beyondLimit > 0 {
		l.notes = append(l.notes, fmt.Sprintf("%d more were not looked at (--limit 0 looks at all)", l.beyondLimit))
	}
	places := map[string][]string{}
	for _, c := range l.skipped {
		places[c.Why] = append(places[c.Why], fmt.Sprintf("%s (%s)", c.Queue, textfmt.Count(c.Messages, "message")))
	}
	for _, why := range slices.Sorted(maps.Keys(places)) {
		l.notes = append(l.notes, fmt.Sprintf("not looked at: %s: %s", strings.Join(places[why], ", "), why))
	}
	for _, gap := range l.gaps {
		l.notes = append(l.notes, "not read: "+gap.String())
	}
	for _, note := range l.notes {
		l.Notef("%s", note)
	}
}

func (l *parkedListing) scope(looked []queuesession.ListedQueue) coverage.Scope {
	var names []string
	for _, q := range looked {
		names = append(names, q.Queue)
	}
	if len(names) == 0 {
		names = l.queues
	}
	if len(names) == 0 {
		names = []string{"this broker (no parked or dead-letter queue was found)"}
	}
	s := l.session.Scope(names...)
	for _, gap := range l.gaps {
		s.AddGap(gap.String())
	}
	s.AddGapIf(l.unchecked > 0, coverage.Unchecked)
	s.AddGapIf(slices.ContainsFunc(l.sourceStates, func(s queuesession.Summary) bool { return s.FailedAtLeast }), "some messages could not be counted")
	return s
}

func (l *parkedListing) sources() map[string]bool {
	all := map[string]bool{}
	for _, s := range l.summaries {
		all[s.Source] = true
	}
	return all
}
