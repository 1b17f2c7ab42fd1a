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
)

// Console opens the console of a person who has logged in, and has named no broker. For anybody else it returns nil.
func (f *Location) Console(ctx context.Context, r *cmdutil.Runtime) (*storesession.Session, error) {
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
func (f *Location) OnConsole(ctx context.Context, r *cmdutil.Runtime, names []string, s *Selector, do StoreAction) (done bool, err error) {
	d, err := f.Console(ctx, r)
	if d == nil {
		return err != nil, err
	}
	defer d.Close()
	if len(s.IDs) > 0 {
		return true, cmdutil.Usagef("without a broker, name a message by its number. To find that: %s", d.Command("messages", failures.Filter("").And("id", s.IDs[0])))
	}
	selected, err := s.storeFilter(nil)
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
	r.Notef("no broker is named, so this works on the failure store%s", render.UnlessZero(", with the filter ", strings.TrimSpace(string(selected))))
	return true, do(ctx, d, selected)
}
