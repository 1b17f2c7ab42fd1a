package storebackend

import (
	"context"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/consoleapi"
)

// Holds are the hold queues of a console's brokers.
type Holds struct{ api *consoleapi.Client }

// Resumed is the result of [Holds.Resume].
type Resumed struct {
	Count    int
	Warnings []string
}

// Resume ends the hold of the only queue with that name.
func (h *Holds) Resume(ctx context.Context, queue string, acceptRisks []string) (done Resumed, err error) {
	name, err := h.brokerOf(ctx, queue)
	if err != nil {
		return done, err
	}
	err = h.api.Post(ctx, "outages/resume", params("broker", name, "queue", queue, "accept_risk", acceptRisks), &done)
	return done, err
}

func (h *Holds) brokerOf(ctx context.Context, queue string) (string, error) {
	type listed struct{ Broker, Name string }
	var page struct{ Queues []listed }
	if err := h.api.Get(ctx, "queues", nil, &page); err != nil {
		return "", err
	}
	found := slices.DeleteFunc(page.Queues, func(q listed) bool { return q.Name != queue })
	switch {
	case len(found) == 0:
		return "", cmdutil.Usagef("the console shows you no queue %s", queue)
	case len(found) > 1:
		return "", cmdutil.Usagef("%d brokers have a queue %s: use its page in the console, or set HOLDFAST_BROKER", len(found), queue)
	}
	return found[0].Broker, nil
}
