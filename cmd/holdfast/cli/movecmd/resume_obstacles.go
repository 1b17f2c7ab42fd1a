package movecmd

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storesession"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// A resume can succeed and still leave its queue stopped, for example because a person has paused it, or it has no
// consumer. This file names such obstacles afterwards. holdfast serve watches the queues, and has their states in its
// store.

// obstacleTimeout bounds each lookup. The resume itself is done by then.
const obstacleTimeout = 10 * time.Second

// noteObstacles says what still stops the queue. If serve's store cannot tell, the broker may at least show that the
// queue has no consumer.
func noteObstacles(ctx context.Context, r *cmdutil.Runtime, driver app.Broker, queue string) {
	lookupErr := askStoreForObstacles(ctx, r, queue)
	if lookupErr == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, obstacleTimeout)
	defer cancel()
	// Blind says that the broker does not report consumers.
	if depth, err := driver.Depth(ctx, queue); err == nil && !depth.Blind && depth.Consumers == 0 {
		r.Notef("%s", queuestate.WithoutConsumer(queue).Text)
	}
	noteUnknownState(r, queue, lookupErr)
}

// askStoreForObstacles opens the store, and prints the obstacles that it knows. The error says why it cannot tell.
func askStoreForObstacles(ctx context.Context, r *cmdutil.Runtime, queue string) error {
	ctx, cancel := context.WithTimeout(ctx, obstacleTimeout)
	defer cancel()
	flags := storesession.Flags{OnlyStates: true}
	store, err := flags.Open(ctx, r)
	if cmdutil.IsAny(err, storesession.ErrNotConfigured, failures.ErrNoStore) {
		return errors.New("only serve knows. If you have one, run holdfast login or set HOLDFAST_STORE")
	}
	if err != nil {
		return err
	}
	defer store.Close()
	return noteObstaclesInStore(ctx, store, queue)
}

func noteObstaclesInStore(ctx context.Context, store *storesession.Session, queue string) error {
	statuses, err := store.Sources.List(ctx)
	if err != nil {
		return err
	}
	statuses = slices.DeleteFunc(statuses, func(s queuestate.Status) bool { return s.Queue != queue })
	isOnSeveralBrokers := len(statuses) > 1
	statuses = slices.DeleteFunc(statuses, func(s queuestate.Status) bool { return isOtherBroker(store, s.Broker) })
	if len(statuses) == 0 {
		return errors.New("serve watches no such queue of yours")
	}
	for _, s := range statuses {
		detail, err := store.Sources.Get(ctx, s.Source)
		if err != nil {
			return err
		}
		obstacles := detail.ObstaclesBesideHold()
		brokerName := ""
		if isOnSeveralBrokers && len(obstacles) > 0 {
			brokerName = s.Broker
			store.Notef("on the broker %s:", brokerName)
		}
		store.NoteObstacles(obstacles, brokerName)
	}
	return nil
}

// isOtherBroker reports whether one of serve's brokers is known not to be the command's. That is so if the store has
// queues of that broker, and none of them can be on the command's.
func isOtherBroker(store *storesession.Session, name string) bool {
	named := func(p failures.Place) bool { return p.Broker == name }
	return store.HasBroker() && slices.ContainsFunc(store.Snapshot.Places, named) && !slices.ContainsFunc(store.Scope.Places(), named)
}

func noteUnknownState(r *cmdutil.Runtime, queue string, why error) {
	r.Notef("cannot tell whether %s is paused or limited: %v", queue, why)
	r.Notef("if a person has paused it: holdfast queue resume %s", textfmt.ShellOperands(queue))
}
