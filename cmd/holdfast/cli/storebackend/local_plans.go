package storebackend

import (
	"context"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/operations/msgdiff"
	"github.com/holdfast-mq/holdfast/triage"
)

// localPlans works on plans, the bulk operations on stored messages, in the database itself.
type localPlans struct {
	failures.Plans
	store  *failures.Store
	hiding func() *cmdutil.Hiding
}

func (ps localPlans) Details(ctx context.Context, p *failures.Plan, s *Snapshot) (details PlanDetails, err error) {
	details = PlanDetails{Warnings: p.Warnings(&s.Status), Titles: map[string]string{}}
	for id := range p.Groups {
		g, err := localGroups{ps.store.Groups, ps.store}.Get(ctx, id)
		var title string
		if err == nil {
			title = g.Label()
		} else { // the store lacks the group: its messages are all held on the broker, or retention has removed it
			title = p.Held.Titles[id]
		}
		details.Titles[id] = fingerprint.ShortTitle(title)
	}
	details.Changes, err = ps.editDiff(ctx, p)
	if err != nil || !Unstarted(p) {
		return details, err
	}
	if details.Sample, err = ps.Sample(ctx, p.ID); err != nil {
		return details, err
	}
	if details.FirstBody, err = ps.FirstBody(ctx, p.ID); err != nil {
		return details, err
	}
	// Wrappers are dead letters that look like an error report around the real message.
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
	const onlyTroubled = false
	items, err := ps.Items(ctx, p.ID, onlyTroubled, failures.Paging{Size: 1}) // such an edit is for one message
	if err != nil || len(items.Items) == 0 {
		return nil, err
	}
	lines := []string{edit.What + render.UnlessZero(", key ", edit.Key) + render.UnlessZero(", content type ", edit.ContentType)}
	if p.Kind == failures.Answer { // a reply is a new message, so all its lines count as added
		return append(lines, msgdiff.Marked("+", msgdiff.Readable(edit.Body))...), nil
	}
	m, err := ps.store.Messages.Get(ctx, items.Items[0].Number)
	// If the message is an edited copy that has failed, the plan starts from its original.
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
	return server.RunPlan(ctx, id)
}
