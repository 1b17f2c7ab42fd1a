package storebackend

import (
	"context"
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/consoleapi"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/internal/operations/findings"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// Sources shows and controls source queues: those that services consume, as opposed to the queues of failed messages.
// Their states are as holdfast serve has last polled them.
type Sources interface {
	List(ctx context.Context) ([]queuestate.Status, error)
	Get(ctx context.Context, in incident.Source) (queuestate.Detail, error)

	// Steer applies a change, such as a pause or a rate limit.
	Steer(ctx context.Context, in incident.Source, c queuestate.Change) (warnings []string, err error)

	// Report returns what serve's regular checks have found about a queue. It does not ask the broker.
	Report(ctx context.Context, in incident.Source) (findings.QueueReport, error)
}

// localSources reads the records that serve keeps in the database. It passes an empty [incident.Survey] to them,
// because the command has no poll of its own to add.
type localSources struct {
	queuestate.Store
	messages *failures.Store
}

func (s localSources) List(ctx context.Context) ([]queuestate.Status, error) {
	overview, err := s.Overview(ctx, incident.Survey{})
	if err != nil {
		return nil, err
	}
	stored, err := s.countStored(ctx)
	for i := range overview.Queues {
		stored.Count(&overview.Queues[i]) // writes the number of stored messages into the status
	}
	return overview.Queues, err
}

func (s localSources) Get(ctx context.Context, in incident.Source) (queuestate.Detail, error) {
	const historyLength = time.Hour
	detail, err := s.Detail(ctx, incident.Survey{}, in, historyLength)
	if err != nil {
		return detail, err
	}
	stored, err := s.countStored(ctx)
	stored.Count(&detail.Status)
	return detail, err
}

func (s localSources) Report(ctx context.Context, in incident.Source) (findings.QueueReport, error) {
	const historyLength = time.Minute // only the findings are needed
	detail, err := s.Detail(ctx, incident.Survey{}, in, historyLength)
	const gap = "its consumers, and the details of findings: they are not in the database. Ask serve's console (holdfast login), or run holdfast doctor"
	return findings.QueueReport{Findings: findings.FromRecord(detail.Findings), NotChecked: []string{gap}}, err
}

// countStored returns the current numbers of failed messages in the store. The result's Count method writes them into a
// queue's status.
func (s localSources) countStored(ctx context.Context) (*contents.Kept, error) {
	status, err := s.messages.Status(ctx)
	stored := &contents.Kept{}
	for _, b := range status.Backlogs {
		stored.Add(contents.Backlog(b))
	}
	return stored, err
}

type remoteSources struct{ api *consoleapi.Client }

func (s remoteSources) List(ctx context.Context) (all []queuestate.Status, err error) {
	var page struct {
		Queues []struct {
			Status *queuestate.Status
			Failed int64
		}
	}
	err = s.api.Get(ctx, "queues", nil, &page)
	for _, q := range page.Queues {
		if q.Status != nil {
			q.Status.Failed = q.Failed
			all = append(all, *q.Status)
		}
	}
	return all, err
}

func (s remoteSources) Get(ctx context.Context, in incident.Source) (detail queuestate.Detail, err error) {
	var page struct {
		queuestate.Detail
		AllFailed int64 `json:"all_failed"` // Detail.Failed counts only stored messages
	}
	err = s.api.Get(ctx, "queue", params("broker", in.Broker, "queue", in.Queue), &page)
	detail = page.Detail
	detail.Failed = page.AllFailed
	return detail, err
}

func (s remoteSources) Report(ctx context.Context, in incident.Source) (findings.QueueReport, error) {
	var page struct {
		Doctor    *findings.QueueReport
		Incidents []incident.Incident
		Evidence  []string
	}
	if err := s.api.Get(ctx, "queue", params("broker", in.Broker, "queue", in.Queue), &page); err != nil {
		return findings.QueueReport{}, err
	}
	if page.Doctor != nil {
		return *page.Doctor, nil
	}
	// A user who sees only some teams gets no report. Make one from the queue's incidents, and from the evidence for
	// its state.
	stateEvidence := incident.Incident{Sources: []incident.Source{in}, Evidence: page.Evidence}
	return findings.QueueReport{
		Findings:   findings.FromIncidents(append(page.Incidents, stateEvidence), in),
		NotChecked: []string{findings.HiddenFromTeams},
	}, nil
}

func (s remoteSources) Steer(ctx context.Context, in incident.Source, c queuestate.Change) ([]string, error) {
	form := params("broker", in.Broker, "queue", in.Queue, "why", c.Why)
	if c.Action == queuestate.Limit { // params would leave out a rate of 0
		form.Set("rate", fmt.Sprint(c.Rate))
	}
	if c.Action == queuestate.PassBrake { // turns off the brake, which pauses a consumer when most messages fail
		form.Set("duration", c.For.String())
	}
	for _, state := range c.States {
		form.Add("state", string(state))
	}
	for _, code := range c.Accepted {
		form.Add("accept_risk", string(code))
	}
	var result struct{ Warnings []string }
	err := s.api.Post(ctx, "queue/"+string(c.Action), form, &result)
	return result.Warnings, err
}
