package queuesession

import (
	"context"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/consoleapi"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storebackend"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storesession"
	"github.com/holdfast-mq/holdfast/failures"
)

// A person who has run holdfast login may have no access to the broker at all. Their commands go to the web console's
// API, which works on the failure store. This file translates queues and flags into a filter for that store.

// Console opens the console of a person who has logged in, and has named no broker. For anybody else it returns nil.
func (f *Flags) Console(ctx context.Context, r *cmdutil.Runtime) (*storesession.Session, error) {
	if r.HasBroker() || f.NoStore {
		return nil, nil
	}
	at, err := f.Store.Resolve(r)
	if err != nil || !consoleapi.IsURL(at.URL) {
		return nil, err
	}
	return f.Store.Open(ctx, r)
}

// SelectOnConsole returns the selection in the store, if there is a [Flags.Console]. It reads each name Q as the filter
// queue:Q. Without a console it returns nil, and the command goes on at the broker.
func (s *Selector) SelectOnConsole(ctx context.Context, r *cmdutil.Runtime, flags *Flags, names []string) (*StoreSelection, error) {
	store, err := flags.Console(ctx, r)
	if store == nil {
		return nil, err
	}
	selected, err := s.consoleFilter(ctx, store, names, flags.From)
	if err != nil {
		store.Close()
		return nil, err
	}
	r.Notef("no broker is named, so this works on the failure store%s", render.UnlessZero(", with the filter ", strings.TrimSpace(string(selected))))
	return &StoreSelection{store, selected}, nil
}

// consoleFilter joins the flags, the names and --from. In a filter, the field queue is a message's source, and place is
// the failure queue from which the store took it. Two conditions on one such field mean either, so it refuses to add a
// second: that would widen the selection.
func (s *Selector) consoleFilter(ctx context.Context, store *storesession.Session, names []string, from string) (failures.Filter, error) {
	withoutIDs := *s
	withoutIDs.IDs = nil // They become numbers below.
	selected, err := withoutIDs.storeFilter(nil)
	if err != nil {
		return "", err
	}
	field := "queue"
	if len(names) == 1 && from == "" && isFailureQueue(store, names[0]) {
		field = "place"
	}
	repeatsNames := len(names) > 0 && selected.Has(field)
	repeatsFrom := from != "" && selected.Has("place")
	if repeatsNames || repeatsFrom {
		return "", cmdutil.Usagef("name queues either in the filter or before it")
	}
	selected = storebackend.AndAnyOf(selected, field, names...)
	selected = storebackend.AndAnyOf(selected, "place", from)
	numbers, err := s.numbersOfIDs(ctx, store, selected)
	if err != nil {
		return "", err
	}
	parts := append(selected.Parts(), storebackend.NumberFilter(numbers...).Parts()...)
	return failures.Filter(strings.Join(parts, " ")), nil
}

func isFailureQueue(store *storesession.Session, name string) bool {
	return slices.ContainsFunc(store.Snapshot.Places, func(place failures.Place) bool { return place.Queue == name })
}

// numbersOfIDs returns the store's number for each --id, among the messages of a filter. It refuses an id that several
// messages have.
func (s *Selector) numbersOfIDs(ctx context.Context, store *storesession.Session, within failures.Filter) (numbers []int64, err error) {
	if len(s.IDs) > 0 && within.Has("number") {
		return nil, cmdutil.Usagef("name messages either by number or with --id")
	}
	for _, id := range s.IDs {
		byID := within.And("id", id)
		if IsPosition(id) { // In the store, #7 is message number 7.
			byID = within.And("number", id[1:])
		}
		found, err := store.Messages.Search(ctx, byID, failures.Paging{Size: 2}) // Two show that the id is ambiguous.
		if err != nil {
			return nil, err
		}
		if len(found.Items) > 1 {
			return nil, cmdutil.Usagef("several messages have that id, so name one by its number: %s", store.Command("messages", byID))
		}
		for _, m := range found.Items {
			numbers = append(numbers, m.Number)
			s.recordFound(id)
		}
	}
	if len(s.IDs) > 0 && len(numbers) == 0 {
		return nil, NoSuchMessage(s.IDs)
	}
	return numbers, nil
}
