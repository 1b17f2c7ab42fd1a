package storebackend

import (
	"context"
	"encoding/json"
	"io"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/operations/advice"
	"github.com/holdfast-mq/holdfast/internal/operations/columns"
	"github.com/holdfast-mq/holdfast/internal/operations/msgdiff"
	"github.com/holdfast-mq/holdfast/triage"
)

// Local returns a backend that works on the database itself, so no roles apply. hiding returns the command's rules for
// the values that it must not print.
func Local(s *failures.Store, hiding func() *cmdutil.Hiding) Backend {
	return Backend{
		Records: localRecords{s}, Messages: localMessages{s.Messages, hiding}, Groups: localGroups{s.Groups, s}, Plans: localPlans{s.Plans, s, hiding},
		Payloads: localPayloads{s.Messages, hiding}, Sources: localSources{s.SourceQueues(), s},
	}
}

type localRecords struct{ *failures.Store }

func (s localRecords) Status(ctx context.Context) (Snapshot, error) {
	status, err := s.Store.Status(ctx)
	return Snapshot{Status: status, Troubles: status.Troubles(), Whole: true, Newest: status.Books.Arrived - status.Books.Unread}, err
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
	return Message{Message: m, Entry: triage.NewEntry(m.Stored, triage.Detail{Headers: true, Body: true, Text: true, Bytes: bodyBytes})}, nil
}

func (ms localMessages) Export(ctx context.Context, w io.Writer, f failures.Filter, numbers []int64, by failures.Act) (done Exported, err error) {
	if err := ms.LogExport(ctx, f, int64(len(numbers)), by); err != nil {
		return done, err
	}
	warnOfHiddenValues := ms.hiding().WatchExport()
	lines := json.NewEncoder(w)
	lines.SetEscapeHTML(false)
	for batch := range slices.Chunk(numbers, 500) {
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
	rows, more, err := gs.store.Messages.Sample(ctx, failures.Filter("").And("group", id))
	return columns.Compare(rows, more), err
}

func (gs localGroups) Advice(ctx context.Context, s *Snapshot, f failures.Filter, id string) (advice.Advice, error) {
	return advice.Lookup(ctx, gs.store, &s.Status, f, id)
}

type localPlans struct {
	failures.Plans
	store  *failures.Store
	hiding func() *cmdutil.Hiding
}

func (ps localPlans) Details(ctx context.Context, p *failures.Plan, s *Snapshot) (details PlanDetails, err error) {
	details = PlanDetails{Warnings: p.Warnings(&s.Status), Titles: map[string]string{}}
	for id := range p.Groups {
		g, err := localGroups{ps.store.Groups, ps.store}.Get(ctx, id)
		title := g.Label()
		if err != nil { // the store lacks the group: its messages are all held on the broker, or retention has removed it
			title = p.Held.Titles[id]
		}
		details.Titles[id] = fingerprint.ShortTitle(title)
	}
	if details.Changes, err = ps.editDiff(ctx, p); err != nil || !Unstarted(p) {
		return details, err
	}
	if details.Sample, err = ps.Sample(ctx, p.ID); err != nil {
		return details, err
	}
	if details.FirstBody, err = ps.FirstBody(ctx, p.ID); err != nil {
		return details, err
	}
	details.Warnings = append(details.Warnings, details.FirstBody.Warnings(p.Wrappers)...)
	details.Compared, err = ps.store.Messages.Compared(ctx, p.Filter, details.Sample)
	return details, err
}

// editDiff describes what p changes in its messages, or the reply with which it answers a request. It reads that from
// the store, so that a person who approves the plan sees what will be sent.
func (ps localPlans) editDiff(ctx context.Context, p *failures.Plan) ([]string, error) {
	edit := p.Edit
	if edit == nil { // the plan may still change fields in many messages
		return ps.SampleDiff(ctx, p.ID)
	}
	items, err := ps.Items(ctx, p.ID, false, failures.Paging{Size: 1})
	if err != nil || len(items.Items) == 0 {
		return nil, err
	}
	lines := []string{edit.What + render.UnlessZero(", key ", edit.Key) + render.UnlessZero(", content type ", edit.ContentType)}
	if p.Kind == failures.Answer {
		return append(lines, msgdiff.Marked("+", msgdiff.Readable(edit.Body))...), nil
	}
	m, err := ps.store.Messages.Get(ctx, items.Items[0].Number)
	if err == nil && p.FromOriginals > 0 && m.Original != 0 {
		m, err = ps.store.Messages.Get(ctx, m.Original)
	}
	if err != nil {
		return nil, err
	}
	dlqformat.RestoreSQSNumbers(edit.Headers, m.Stored.Native) // or the diff would show a change of their type
	for _, line := range ps.hiding().Diff(m.Stored, triage.Edit{Body: edit.Body, Headers: edit.Headers}) {
		lines = append(lines, render.Printable(line)) // a line break in a header must not pass for another change
	}
	return lines, nil
}

func (ps localPlans) Start(ctx context.Context, id int64, o StartOptions, by failures.Act) error {
	if err := ps.AcceptRisks(ctx, id, o.AcceptRisks, by); err != nil {
		return err
	}
	if o.AcceptOverflow {
		if err := ps.AcceptOverflow(ctx, id, failures.Act{By: by.By}); err != nil {
			return err
		}
	}
	switch {
	case o.DespiteFailures:
		return ps.ContinueDespiteFailures(ctx, id, by)
	case o.KeepTrying:
		return ps.KeepTrying(ctx, id, o.RetryOptions, by)
	case o.AfterRelease:
		return ps.StartAfterRelease(ctx, id, by)
	}
	return ps.Plans.Start(ctx, id, by)
}

// FinishDiscard carries the plan out itself, because a discard needs neither a broker nor a server.
func (ps localPlans) FinishDiscard(ctx context.Context, id int64) error {
	server, err := failures.NewServer(ps.store, failures.ServerConfig{})
	if err != nil {
		return err
	}
	return server.Carry(ctx, id)
}
