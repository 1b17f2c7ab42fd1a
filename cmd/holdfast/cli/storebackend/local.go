package storebackend

import (
	"context"
	"encoding/json"
	"io"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/message/formats"
	"github.com/holdfast-mq/holdfast/internal/operations/advice"
	"github.com/holdfast-mq/holdfast/internal/operations/columns"
	"github.com/holdfast-mq/holdfast/triage"
)

// ErrExportsEverything refuses --without-hidden where nothing would be left out.
var ErrExportsEverything = cmdutil.Usagef("--without-hidden needs the URL of holdfast serve as --store, and messages that it has stored. " +
	"An export from a broker or a database has every value, so nothing was exported")

// Local returns a backend that works on the database itself, so no roles apply. hiding returns the command's rules for
// the values that it must not print. f are the formats of s.
func Local(s *failures.Store, f *formats.Formats, hiding func() *cmdutil.Hiding) Backend {
	return Backend{
		Records:  localRecords{s},
		Messages: localMessages{s.Messages, hiding},
		Groups:   localGroups{s.Groups, s},
		Plans:    localPlans{s.Plans, s, hiding},
		Payloads: localPayloads{s.Messages, hiding, f},
		Sources:  localSources{s.SourceQueues(), s},

		findUnstored: findInDatabase(s),
		withTracker:  func(t failures.Tracker) Backend { return Local(s.WithTracker(t), f, hiding) },
	}
}

type localRecords struct{ *failures.Store }

func (s localRecords) Status(ctx context.Context) (Snapshot, error) {
	status, err := s.Store.Status(ctx)
	// Messages are numbered as they arrive. Unread ones are not indexed yet, so no search finds them.
	newest := status.Books.Arrived - status.Books.Unread
	return Snapshot{Status: status, Troubles: status.Troubles(), Whole: true, Newest: newest}, err
}

type localMessages struct {
	failures.Messages
	hiding func() *cmdutil.Hiding
}

func (ms localMessages) Open(ctx context.Context, number int64, bodyBytes int) (Message, error) {
	m, err := ms.Get(ctx, number)
	if err != nil {
		return Message{}, err
	}
	return described(m, bodyBytes), nil
}

func (ms localMessages) OpenHeld(ctx context.Context, held failures.HeldMessage, bodyBytes int) (Message, error) {
	m, err := ms.GetHeld(ctx, failures.Source{Broker: held.Broker, Queue: held.Queue}, held.Key)
	if err != nil {
		return Message{}, err
	}
	return described(m, bodyBytes), nil
}

func described(m failures.Message, bodyBytes int) Message {
	return Message{Message: m, Entry: triage.NewEntry(m.Stored, triage.Detail{Headers: true, Body: true, Text: true, Bytes: bodyBytes})}
}

func (ms localMessages) Export(ctx context.Context, w io.Writer, f failures.Filter, numbers []int64, withoutHidden bool, by failures.Act) (done Exported, err error) {
	if withoutHidden {
		return done, ErrExportsEverything
	}
	if err := ms.LogExport(ctx, f, int64(len(numbers)), by); err != nil {
		return done, err
	}
	warnOfHiddenValues := ms.hiding().WatchExport() // an export from the database is not masked
	lines := json.NewEncoder(w)
	lines.SetEscapeHTML(false)
	const batchSize = 500
	for batch := range slices.Chunk(numbers, batchSize) {
		err := ms.Each(ctx, NumberFilter(batch...).And("state", "all"), func(number int64, m *broker.Stored) error {
			m.Position = int(number) - 1 // NewEntry adds 1, so the line's position is the message's number
			done.Written++
			warnOfHiddenValues(m)
			return lines.Encode(triage.NewEntry(m, triage.Detail{Headers: true, Body: true}))
		})
		if err != nil {
			return done, err
		}
	}
	return done, nil
}

// localGroups adds to [failures.Groups] what a console does for its clients. For a part of a group that was split by a
// field, ShowValue writes that field's value into the headline.
type localGroups struct {
	failures.Groups
	store *failures.Store
}

func (gs localGroups) List(ctx context.Context, f failures.Filter, limit int) (failures.GroupList, error) {
	list, err := gs.Groups.List(ctx, f, limit)
	for i := 0; err == nil && i < len(list.Groups); i++ {
		err = gs.ShowValue(ctx, &list.Groups[i])
	}
	return list, err
}

func (gs localGroups) Get(ctx context.Context, id string) (failures.Group, error) {
	g, err := gs.Groups.Get(ctx, id)
	if err == nil {
		err = gs.ShowValue(ctx, &g)
	}
	return g, err
}

func (gs localGroups) Common(ctx context.Context, id string) (*columns.Common, error) {
	rows, hasMoreMessages, err := gs.store.Messages.Sample(ctx, failures.Filter("").And("group", id))
	return columns.Compare(rows, hasMoreMessages), err
}

func (gs localGroups) Advice(ctx context.Context, s *Snapshot, f failures.Filter, id string) (advice.Advice, error) {
	return advice.Lookup(ctx, gs.store, &s.Status, f, id)
}
