package storecmd

import (
	"context"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/filter"
)

// resolvePasted decides whether a part such as code=51 is a comparison, or was pasted from an error. The comparison wins if it
// matches anything. Only a list may guess like this: a command that changes messages takes its filter as it is.
func (d *Session) resolvePasted(ctx context.Context, f failures.Filter) (failures.Filter, error) {
	text := failures.Filter(filter.AsErrorText(string(f)))
	if _, invalid := text.States(); text == f || invalid != nil { // it may have become too long
		return f, nil
	}
	inErrors, err := d.Messages.Count(ctx, text)
	if err != nil || inErrors.N == 0 {
		return f, err
	}
	ctx, clearProgress := d.ShowSearch(ctx)
	compared, err := d.Messages.Search(ctx, f, failures.Paging{Size: 1})
	clearProgress()
	if err != nil {
		return f, err
	}
	if len(compared.Items) > 0 {
		d.Warnf("this compares fields and headers. As the text of an error, it finds %s: %s", formatCount(inErrors, "message"), d.Command("messages", text))
		return f, nil
	}
	d.Warnf("no field or header matches, so these are the errors with that text. Other commands need the filter of: %s", d.Command("messages", text))
	return text, nil
}
