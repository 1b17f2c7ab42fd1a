package browsecmd

import (
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// readOf is the read of a whole failure queue that has so many failed messages of each source.
func readOf(queue string, bySource map[string]int, changes ...func(*queueRead)) *queueRead {
	read := &queueRead{bySource: map[string]*sourceSummary{}}
	read.Queue = queue
	for source, n := range bySource {
		read.bySource[source] = &sourceSummary{Source: source, Summary: triage.Summary{Count: n}}
		read.listed.Count += n
	}
	read.depth.Messages = read.listed.Count
	read.outcome.Total = read.listed.Count
	for _, change := range changes {
		change(read)
	}
	return read
}

func withBeyondLimit(n int) func(*queueRead) {
	return func(read *queueRead) { read.depth.Messages += n }
}

func withSkipped(n int, why string) func(*queueRead) {
	return func(read *queueRead) {
		read.skipped = n
		read.whySkipped = why
	}
}

func scanOf(reads ...*queueRead) *scanResult {
	scan := &scanResult{reads: reads, coverage: &queuesession.Coverage{}}
	for _, read := range reads {
		scan.listed += read.listed.Count
	}
	return scan
}

// groupOf is a group of two messages in one failure queue. They name no source if that is empty.
func groupOf(id, source, failureQueue string, changes ...func(*listedGroup)) listedGroup {
	g := listedGroup{&triage.Group{ID: id, Count: 2, Queues: map[string]int{source: 2}}, newGroupFacts(triage.Entry{})}
	g.foundIn[failureQueue] = true
	if source == "" {
		g.sourcelessIn[failureQueue] = true
	}
	for _, change := range changes {
		change(&g)
	}
	return g
}

func naming(sources ...string) parkedRequest {
	req := parkedRequest{sources: sources}
	for _, source := range sources {
		req.listings = append(req.listings, queues.Listing{Source: source})
	}
	return req
}

func checkLines(t *testing.T, got, want []string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("got:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}
