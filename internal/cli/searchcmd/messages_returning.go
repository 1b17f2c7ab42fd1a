package searchcmd

import (
	"context"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/cli/storesession"
	"github.com/holdfast-mq/holdfast/internal/operations/coverage"
	"github.com/holdfast-mq/holdfast/internal/operations/returning"
)

// beyondStore is what a search for a certain message adds to the stored matches. It is zero for other lists.
type beyondStore struct {
	matches     *returning.Matches
	notSearched []string
}

func searchBeyondStore(ctx context.Context, d *storesession.Session, f failures.Filter, page failures.Paging) beyondStore {
	if page.From != 0 || !returning.Wanted(f) {
		return beyondStore{}
	}
	found := d.SearchReturning(ctx, f)
	return beyondStore{matches: found, notSearched: slices.Concat(found.NotSearched, coverage.Hidden(&d.Snapshot.Policy))}
}

func (b beyondStore) found() bool { return b.matches != nil && b.matches.Count > 0 }

func (b beyondStore) printMatches(d *storesession.Session) {
	if !b.found() || d.JSON() {
		return
	}
	d.PrintTitle("Held or retrying: " + textfmt.Count(b.matches.Count, "message") + ", still on the broker")
	t := render.Table{Headers: []string{"STATE", "QUEUE", "ID", "FAILED", "ERROR"}}
	severalBrokers := slices.ContainsFunc(b.matches.Messages, func(m returning.Match) bool { return m.Broker != b.matches.Messages[0].Broker })
	for _, m := range b.matches.Messages {
		if severalBrokers {
			m.Queue += " on " + m.Broker
		}
		t.AddRow(m.State, m.Queue, m.ID, d.Ago(m.FailedAt), m.Error)
	}
	d.PrintRows(t, "QUEUE")
	if more := b.matches.Count - len(t.Rows); more > 0 {
		d.Printf("… and %d more", more)
	}
	d.Printf("")
}

func (b beyondStore) printGaps(d *storesession.Session) {
	if len(b.notSearched) > 0 && !d.JSON() {
		d.Notef("not searched: %s", render.Printable(strings.Join(b.notSearched, "; ")))
	}
}
