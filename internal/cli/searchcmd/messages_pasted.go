package searchcmd

import (
	"context"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/cli/storesession"
	"github.com/holdfast-mq/holdfast/internal/operations/pasted"
)

// resolvePasted returns the filter to list, and says if f can also be read as the text of an error.
func resolvePasted(ctx context.Context, d *storesession.Session, f failures.Filter) (failures.Filter, error) {
	ctx, clearProgress := d.ShowSearch(ctx)
	text, err := pasted.Resolve(ctx, d.Messages, f, d.Messages.Search)
	clearProgress()
	if err != nil || text.Filter == "" {
		return f, err
	}
	if !text.Listed {
		d.Warnf("this compares fields and headers. As the text of an error, it finds %s: %s", storesession.FormatCount(text.Count, "message"), d.Command("messages", text.Filter))
		return f, nil
	}
	storesession.WarnUnchecked(d.Runtime, text.Unchecked)
	d.Warnf("no field or header matches, so these are the errors with that text. Other commands need the filter of: %s", d.Command("messages", text.Filter))
	return text.Filter, nil
}
