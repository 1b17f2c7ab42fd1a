package searchcmd

import (
	"context"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storesession"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/operations/coverage"
	"github.com/holdfast-mq/holdfast/internal/operations/failed"
	"github.com/holdfast-mq/holdfast/internal/operations/returning"
)

// brokerMatches has the matches among the messages that are still on the broker: those that are retrying, or are held
// for a later try. Only the first page of a search for particular messages, as by a word or an id, looks for them. For
// other lists it is zero.
type brokerMatches struct {
	all         *returning.Matches
	matches     *returning.Matches // those that the list of failed messages does not have
	notSearched []string           // what the search could not cover, in words
}

func searchHeldAndRetrying(ctx context.Context, session *storesession.Session, f failures.Filter, page failures.Paging, listed failed.Unstored) brokerMatches {
	isFirstPage := page.From == 0
	if !isFirstPage || !returning.Wanted(f) { // Wanted: f asks for particular messages
		return brokerMatches{}
	}
	found := session.SearchReturning(ctx, f)
	// Serve has read the holds for the list, which names what it has missed. It lacks only the postponed messages.
	if hasHeld := listed.HeldCount > 0 || (!listed.ReadAt.IsZero() && !listed.LacksHeld()); hasHeld {
		for i, gap := range found.NotSearched {
			if rest, is := strings.CutPrefix(gap, "held and retrying "); is {
				found.NotSearched[i] = "retrying and postponed " + rest
			}
		}
	}
	return brokerMatches{all: found, matches: found.Beyond(listed.HeldMessages, listed.HeldCount), notSearched: slices.Concat(found.NotSearched, coverage.Hidden(&session.Snapshot.Policy))}
}

func (b brokerMatches) hasMatches() bool { return b.matches != nil && b.matches.Count > 0 }

func (b brokerMatches) printMatches(session *storesession.Session) {
	if !b.hasMatches() || session.JSON() {
		return
	}
	session.PrintTitle("Held or retrying: " + textfmt.Count(b.matches.Count, "message") + ", still on the broker")
	t := render.Table{Headers: []string{"STATE", "QUEUE", "ID", "FAILED", "ERROR"}}
	severalBrokers := slices.ContainsFunc(b.matches.Messages, func(m returning.Match) bool { return m.Broker != b.matches.Messages[0].Broker })
	for _, m := range b.matches.Messages {
		if severalBrokers {
			m.Queue += " on " + m.Broker
		}
		t.AddRow(m.State, m.Queue, m.ID, session.Ago(m.FailedAt), m.Error)
	}
	session.PrintRows(t, "QUEUE")
	if more := b.matches.Count - len(t.Rows); more > 0 {
		session.Printf("… and %d more", more)
	}
	session.Printf("")
}

func (b brokerMatches) printGaps(session *storesession.Session) {
	if len(b.notSearched) > 0 && !session.JSON() {
		session.Notef("not searched: %s", render.Printable(strings.Join(b.notSearched, "; ")))
	}
}
