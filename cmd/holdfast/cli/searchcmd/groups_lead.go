package searchcmd

import (
	"context"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storesession"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/operations/columns"
)

// FindLead looks for a clue to a group whose messages have no error, as after a plain reject: a value that most of its
// newest messages share. Only messages that match f count. It returns nil if there is no such lead, and also if the
// messages cannot be read, because a list of groups is complete without one.
func FindLead(ctx context.Context, session *storesession.Session, f failures.Filter, g *failures.Group) *columns.Lead {
	if !columns.WantsLead(g.Title) {
		return nil
	}
	found, err := session.Messages.Search(ctx, f.Without("group").And("group", g.ID), failures.Paging{Size: columns.LeadSample})
	if err != nil {
		return nil
	}
	rows, err := session.MaskedFields(ctx, found.Items)
	if err != nil {
		return nil
	}
	return columns.FindLead(g.Title, rows, g.Count)
}
