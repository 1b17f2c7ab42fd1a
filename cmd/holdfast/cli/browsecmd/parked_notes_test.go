package browsecmd

import (
	"testing"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

func TestLeftOutNotes(t *testing.T) {
	orders := map[string]int{"orders": 3}
	withUnmatched := func(read *queueRead) {
		read.outcome.Unmatched = 5
		read.outcome.Unchecked.Count = 1
	}
	withAll := scanOf(readOf("a", orders, withUnmatched, withBeyondLimit(2), withSkipped(1, "busy")))
	withAll.notes = []string{"from the scan"}
	withAll.unreportedGaps = []queues.Gap{{Queue: "b", Why: "refused"}}
	withReportedGap := scanOf()
	withReportedGap.coverage.Gaps = []queues.Gap{{Queue: "b", Why: "refused"}}
	for name, tc := range map[string]struct {
		scan    *scanResult
		caveats []string
		want    []string
	}{
		"everything was listed":          {scan: scanOf(readOf("a", orders))},
		"a reported gap is not repeated": {scan: withReportedGap},
		"unchecked messages may match": {
			scan: scanOf(readOf("a", orders, withUnmatched)),
			want: []string{"4 more do not match the filter"},
		},
		"the limit is for each queue": {
			scan: scanOf(readOf("a", orders, withBeyondLimit(2)), readOf("b", orders, withBeyondLimit(5))),
			want: []string{"7 more were not looked at (--limit 0 looks at all)"},
		},
		"each reason to skip is given once": {
			scan: scanOf(readOf("a", nil, withSkipped(1, "refused")), readOf("b", nil, withSkipped(2, "busy")), readOf("c", nil, withSkipped(3, "refused"))),
			want: []string{"not looked at: b (2 messages): busy", "not looked at: a (1 message), c (3 messages): refused"},
		},
		"the order": {
			scan: withAll, caveats: []string{"a caveat"},
			want: []string{
				"from the scan", "a caveat", "4 more do not match the filter", "2 more were not looked at (--limit 0 looks at all)",
				"not looked at: a (1 message): busy", "not read: b: refused",
			},
		},
	} {
		t.Run(name, func(t *testing.T) { checkLines(t, leftOutNotes(tc.scan, tc.caveats...), tc.want) })
	}
}

func TestNotesOnSummaries(t *testing.T) {
	for name, tc := range map[string]struct {
		summary   queuesession.Summary
		replayIDs []string
		want      []string
	}{
		"waiting messages are normal": {summary: queuesession.Summary{Waiting: 2}},
		"a replay's copies may be waiting": {
			summary: queuesession.Summary{Waiting: 2}, replayIDs: []string{"r1"},
			want: []string{"orders has 2 waiting messages, so copies may still fail, or block it: look again in a minute"},
		},
		"the hold was not counted": {
			summary: queuesession.Summary{Held: queuesession.Uncounted},
			want:    []string{"the held messages of orders could not be counted, so more may have failed"},
		},
		"there is no consumer": {
			summary: queuesession.Summary{Held: queuesession.Uncounted, HasNoReader: true},
			want:    []string{"no consumer of orders was found, so its counts may be incomplete"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			tc.summary.Queue = "orders"
			summaries := []queuesession.Summary{tc.summary}
			req := &parkedRequest{selection: triage.Selection{ReplayIDs: tc.replayIDs}}
			checkLines(t, append(waitingCopiesNotes(req, summaries), uncountedHoldNotes(summaries)...), tc.want)
		})
	}
}
