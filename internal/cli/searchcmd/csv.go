package searchcmd

import (
	"context"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/cli/storesession"
	"github.com/holdfast-mq/holdfast/internal/operations/csvlist"
)

// WriteMessagesCSV prints the messages that match, with the chosen fields or else those that differ.
func WriteMessagesCSV(ctx context.Context, d *storesession.Session, f failures.Filter, chosen []string, limit int) error {
	if _, err := f.States(); err != nil { // a mistake is reported as it was typed
		return err
	}
	list := csvlist.Messages{Search: d.Messages.Search, Fields: d.Messages.Fields, Filter: f.Pinned(d.Snapshot.At, d.Snapshot.Newest), Columns: chosen}
	return d.WriteCSV(limit, func(w *csvlist.Writer) error {
		csvlist.AddStore(w, &d.Snapshot.Status)
		return list.Write(ctx, w)
	})
}

// WriteGroupsCSV prints the groups of the messages that match.
func WriteGroupsCSV(ctx context.Context, d *storesession.Session, f failures.Filter, limit int) error {
	l, err := d.Groups.List(ctx, f, csvlist.AllGroups)
	if err != nil {
		return err
	}
	others, err := d.Groups.Unstored(ctx, f)
	if err != nil {
		return err
	}
	if n := others.Failed(failures.Count{}); n.Failed > 0 { // the released columns count what the store has
		defer d.Warnf("this leaves out %s that the store does not have: the other outputs include them", n.FailedMessages())
	}
	defer d.WarnIfIncomplete()
	return d.WriteCSV(limit, func(w *csvlist.Writer) error {
		csvlist.AddStore(w, &d.Snapshot.Status)
		return csvlist.Groups(w, l)
	})
}
