package storebackend

import (
	"context"
	"slices"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/consoleapi"
)

// Holds works on the hold queues of a console's brokers. A consumer puts failed messages there when its own service may
// be at fault, and tries them again at intervals.
type Holds struct{ api *consoleapi.Client }

// Resumed is the result of [Holds.Resume].
type Resumed struct {
	Count    int // of messages
	Warnings []string
}

// Resume returns the held messages of a queue to it at once. Exactly one of the console's brokers must have a queue
// with that name.
func (h *Holds) Resume(ctx context.Context, queue string, acceptRisks []string) (done Resumed, err error) {
	brokerName, err := h.brokerOf(ctx, queue)
	if err != nil {
		return done, err
	}
	err = h.api.Post(ctx, "outages/resume", params("broker", brokerName, "queue", queue, "accept_risk", acceptRisks), &done)
	return done, err
}

// brokerOf returns the console's name for the one broker that has this queue.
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
