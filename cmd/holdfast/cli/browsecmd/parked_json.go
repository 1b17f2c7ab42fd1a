package browsecmd

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/groupblock"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// jsonPrinter writes holdfast parked --output json, one object on each line. Each message and the summary of each
// failure queue are printed during the scan. The groups, and what was not read, follow at the end.
type jsonPrinter struct {
	*cmdutil.Runtime
	groupsOnly bool // --messages=false: no lines for messages or queues
	groups     *groupblock.Collector
}

func newJSONPrinter(r *cmdutil.Runtime, req *parkedRequest) jsonPrinter {
	return jsonPrinter{Runtime: r, groupsOnly: req.groupsOnly, groups: groupblock.NewCollector(r)}
}

// queueSummaryLine follows the messages of a failure queue. A delay queue with messages gets one too.
type queueSummaryLine struct {
	Type      string           `json:"type"` // always "summary"
	Queue     string           `json:"queue"`
	Role      queues.Role      `json:"role,omitempty"`
	Of        string           `json:"of,omitempty"`      // if work queues share Queue: the one whose messages were listed
	Also      []string         `json:"also_of,omitempty"` // further such work queues
	Waiting   int              `json:"waiting"`
	Skipped   int              `json:"not_looked_at,omitempty"` // messages that could not be browsed; not in Waiting
	Why       string           `json:"why,omitempty"`           // why they were skipped
	Consumers int              `json:"consumers"`
	Outcome   triage.Outcome   `json:"looked_at"`
	Sources   []*sourceSummary `json:"sources"` // largest first, and never null

	triage.Summary // of all sources
}

// gapLine says what was not read.
type gapLine struct {
	Type string `json:"type"` // always "not_read"
	queues.Gap
}

// parkedGroupLine describes the messages of all queues that have the same error.
type parkedGroupLine struct {
	Type string `json:"type"` // always "group"
	*triage.Group
	Example string `json:"example,omitempty"`

	CountAtLeast bool `json:"count_at_least,omitempty"` // unread messages may belong to it too
}

func (p jsonPrinter) addMessage(_ queuesession.ListedQueue, m *broker.Stored, e triage.Entry) error {
	p.groups.Add(m)
	if p.groupsOnly {
		return nil
	}
	return p.EmitJSON(e)
}

func (p jsonPrinter) endQueue(read *queueRead) error {
	if p.groupsOnly {
		return nil
	}
	sources := slices.AppendSeq([]*sourceSummary{}, maps.Values(read.bySource))
	slices.SortFunc(sources, func(a, b *sourceSummary) int { return cmp.Or(b.Count-a.Count, strings.Compare(a.Source, b.Source)) })
	return p.EmitJSON(queueSummaryLine{
		Type: "summary", Queue: read.Queue, Role: read.Found.Role, Of: read.Of, Also: read.Also,
		Waiting: read.depth.Messages - read.liveWork, Skipped: read.skipped, Why: read.whySkipped, Consumers: read.depth.Consumers,
		Outcome: read.outcome, Sources: sources, Summary: read.listed,
	})
}

// printEnd prints the lines that follow the last queue.
func (p jsonPrinter) printEnd(scan *scanResult, summaries []queuesession.Summary) (err error) {
	for _, summary := range summaries {
		err = errors.Join(err, p.EmitJSON(summary))
	}
	if scan.listed == 0 {
		p.NoteEmbeddedFolder()
	}
	err = errors.Join(err, p.printRetries(scan), p.printGaps(scan))
	if err != nil {
		return err
	}
	for _, g := range p.groups.Sorted() {
		line := parkedGroupLine{Type: "group", Group: g, Example: p.groups.Block(g).Example, CountAtLeast: scan.mayHaveMoreOf(g)}
		if err := p.EmitJSON(line); err != nil {
			return err
		}
	}
	return nil
}

func (p jsonPrinter) printRetries(scan *scanResult) (err error) {
	if p.groupsOnly {
		return nil
	}
	for _, q := range scan.retries.waiting {
		line := queueSummaryLine{Type: "summary", Queue: q.Name, Role: q.Role, Of: q.OnlySource(), Waiting: q.Messages, Sources: []*sourceSummary{}}
		err = errors.Join(err, p.EmitJSON(line))
	}
	return err
}

func (p jsonPrinter) printGaps(scan *scanResult) (err error) {
	for _, gap := range scan.allGaps() {
		err = errors.Join(err, p.EmitJSON(gapLine{Type: "not_read", Gap: gap}))
	}
	return err
}
