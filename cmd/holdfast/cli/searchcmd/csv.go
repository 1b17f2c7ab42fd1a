package searchcmd

import (
	"context"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storesession"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/operations/csvlist"
	"github.com/holdfast-mq/holdfast/internal/operations/failed"
)

// WriteMessagesCSV prints the messages that match, with the chosen fields or else those that differ.
func WriteMessagesCSV(ctx context.Context, session *storesession.Session, f failures.Filter, columnNames []string, limit int) error {
	if _, err := f.States(); err != nil { // this parses f, so that an error quotes it as it was typed
		return err
	}
	// Pinned keeps out the messages that arrive while the pages are read.
	list := csvlist.Messages{Lister: session.Failed(), Fields: session.Messages.Fields, Filter: f.Pinned(session.Snapshot.At, session.Snapshot.Newest), Columns: columnNames}
	return session.WriteCSV(limit, func(w *csvlist.Writer) error {
		csvlist.AddStore(w, &session.Snapshot.Status) // records any reasons why the store may lack messages
		return list.Write(ctx, w)
	})
}

// WriteGroupsCSV prints the groups of the messages that match.
func WriteGroupsCSV(ctx context.Context, session *storesession.Session, f failures.Filter, limit int) error {
	list, err := session.Failed().Groups(ctx, failed.GroupQuery{Filter: f, Limit: failed.AllGroups})
	if err != nil {
		return err
	}
	defer PrintNotes(session, list.Notes)
	defer session.WarnIfIncomplete()
	return session.WriteCSV(limit, func(w *csvlist.Writer) error {
		csvlist.AddStore(w, &session.Snapshot.Status)
		return csvlist.Groups(w, list)
	})
}
