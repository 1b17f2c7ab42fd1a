package queuesession

import (
	"context"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/consoleapi"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/cli/storebackend"
	"github.com/holdfast-mq/holdfast/internal/cli/storesession"
	"github.com/holdfast-mq/holdfast/triage"
)

// Console opens the console of a person who has logged in, and has named no broker. For anybody else it returns nil.
func (f *Flags) Console(ctx context.Context, r *cmdutil.Runtime) (*storesession.Session, error) {
	if r.HasBroker() || f.NoStore {
		return nil, nil
	}
	if at, err := f.Store.Resolve(r); err != nil || !consoleapi.IsURL(at.URL) {
		return nil, err
	}
	return f.Store.Open(ctx, r)
}

// OnConsole reads each name Q as the filter queue:Q, if there is a [Location.Console]. Otherwise it returns false, and the
// command goes on at the broker.
func (f *Flags) OnConsole(ctx context.Context, r *cmdutil.Runtime, names []string, s *Selector, do StoreAction) (done bool, err error) {
	d, err := f.Console(ctx, r)
	if d == nil {
		return err != nil, err
	}
	defer d.Close()
	flags := *s
	flags.IDs = nil
	selected, err := flags.storeFilter(nil)
	if err != nil {
		return true, err
	}
	field := "queue"
	if len(names) == 1 && f.From == "" && slices.ContainsFunc(d.Snapshot.Places, func(p failures.Place) bool { return p.Queue == names[0] }) {
		field = "place"
	}
	if len(names) > 0 && selected.Has(field) || f.From != "" && selected.Has("place") { // a second one would widen the filter
		return true, cmdutil.Usagef("name queues either in the filter or before it")
	}
	selected = storebackend.AndAnyOf(storebackend.AndAnyOf(selected, field, names...), "place", f.From)
	numbers, err := s.storedNumbers(ctx, d, selected)
	if err != nil {
		return true, err
	}
	selected = failures.Filter(strings.Join(append(selected.Parts(), storebackend.NumberFilter(numbers...).Parts()...), " "))
	r.Notef("no broker is named, so this works on the failure store%s", render.UnlessZero(", with the filter ", strings.TrimSpace(string(selected))))
	return true, do(ctx, d, selected)
}

// storedNumbers finds the message of each id among those of a filter. It refuses an id that several have.
func (f *Selector) storedNumbers(ctx context.Context, d *storesession.Session, within failures.Filter) (numbers []int64, err error) {
	if len(f.IDs) > 0 && within.Has("number") { // a second one would widen the filter
		return nil, cmdutil.Usagef("name messages either by number or with --id")
	}
	for _, id := range f.IDs {
		byID := within.And("id", id)
		if IsPosition(id) {
			byID = within.And("number", id[1:])
		}
		found, err := d.Messages.Search(ctx, byID, failures.Paging{Size: 2})
		if err != nil {
			return nil, err
		}
		if len(found.Items) > 1 {
			return nil, cmdutil.Usagef("several messages have that id, so name one by its number: %s", d.Command("messages", byID))
		}
		for _, m := range found.Items {
			numbers = append(numbers, m.Number)
			if f.Found != nil {
				f.Found[id] = true
			}
		}
	}
	if len(f.IDs) > 0 && len(numbers) == 0 {
		return nil, NoSuchMessage(triage.Selection{IDs: f.IDs})
	}
	return numbers, nil
}
