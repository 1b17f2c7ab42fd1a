package storebackend

import (
	"context"
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/internal/cli/consoleapi"
	"github.com/holdfast-mq/holdfast/internal/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// Sources shows and steers the queues that services consume.
type Sources interface {
	List(ctx context.Context) ([]queuestate.Status, error)
	Get(ctx context.Context, in incident.Source) (queuestate.Detail, error)
	Steer(ctx context.Context, in incident.Source, c queuestate.Change) (warnings []string, err error)
}

type localSources struct{ queuestate.Store }

func (s localSources) List(ctx context.Context) ([]queuestate.Status, error) {
	overview, err := s.Overview(ctx, incident.Survey{})
	return overview.Queues, err
}

func (s localSources) Get(ctx context.Context, in incident.Source) (queuestate.Detail, error) {
	return s.Detail(ctx, incident.Survey{}, in, time.Hour)
}

type remoteSources struct{ api *consoleapi.Client }

func (s remoteSources) List(ctx context.Context) (all []queuestate.Status, err error) {
	var page struct {
		Queues []struct{ Status *queuestate.Status }
	}
	err = s.api.Get(ctx, "queues", nil, &page)
	for _, q := range page.Queues {
		if q.Status != nil {
			all = append(all, withoutMissingWaits(*q.Status))
		}
	}
	return all, err
}

func (s remoteSources) Get(ctx context.Context, in incident.Source) (d queuestate.Detail, err error) {
	err = s.api.Get(ctx, "queue", params("broker", in.Broker, "queue", in.Queue), &d)
	d.Status = withoutMissingWaits(d.Status)
	return d, err
}

// withoutMissingWaits keeps what an older serve does not send from being read as 0.
func withoutMissingWaits(s queuestate.Status) queuestate.Status {
	if s.MaxWaitOrigin == "" {
		s.WaitSeconds = incident.Unknown
		s.MaxWaitSeconds = incident.Unknown
		s.ArrivedPerMinute = incident.Unknown
		s.Watched = true
	}
	return s
}

func (s remoteSources) Steer(ctx context.Context, in incident.Source, c queuestate.Change) ([]string, error) {
	form := params("broker", in.Broker, "queue", in.Queue, "why", c.Why)
	if c.Action == queuestate.Limit {
		form.Set("rate", fmt.Sprint(c.Rate))
	}
	if c.Action == queuestate.PassBrake {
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
