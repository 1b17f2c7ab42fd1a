package movecmd

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/storesession"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// obstacleTimeout bounds each look. The resume itself is done by then.
const obstacleTimeout = 10 * time.Second

// noteObstacles says what still stops the queue. Without serve, only its consumers can be counted.
func noteObstacles(ctx context.Context, r *cmdutil.Runtime, b app.Broker, queue string) {
	unseen := askStoreForObstacles(ctx, r, queue)
	if unseen == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, obstacleTimeout)
	defer cancel()
	if depth, err := b.Depth(ctx, queue); err == nil && !depth.Blind && depth.Consumers == 0 {
		r.Notef("%s", queuestate.WithoutConsumer(queue).Text)
	}
	noteUnknownState(r, queue, unseen)
}

func askStoreForObstacles(ctx context.Context, r *cmdutil.Runtime, queue string) error {
	ctx, cancel := context.WithTimeout(ctx, obstacleTimeout)
	defer cancel()
	store := storesession.Flags{OnlyStates: true}
	d, err := store.Open(ctx, r)
	if cmdutil.IsAny(err, storesession.ErrNotConfigured, failures.ErrNoStore) {
		return errors.New("only serve knows. If you have one, run holdfast login or set HOLDFAST_STORE")
	}
	if err != nil {
		return err
	}
	defer d.Close()
	return noteObstaclesInStore(ctx, d, queue)
}

func noteObstaclesInStore(ctx context.Context, d *storesession.Session, queue string) error {
	all, err := d.Sources.List(ctx)
	if err != nil {
		return err
	}
	all = slices.DeleteFunc(all, func(s queuestate.Status) bool { return s.Queue != queue })
	ambiguous := len(all) > 1
	all = slices.DeleteFunc(all, func(s queuestate.Status) bool { return isOtherBroker(d, s.Broker) })
	if len(all) == 0 {
		return errors.New("serve watches no such queue of yours")
	}
	for _, s := range all {
		q, err := d.Sources.Get(ctx, s.Source)
		if err != nil {
			return err
		}
		obstacles := q.ObstaclesBesideHold()
		on := ""
		if ambiguous && len(obstacles) > 0 {
			on = s.Broker
			d.Notef("on the broker %s:", on)
		}
		d.NoteObstacles(obstacles, on)
	}
	return nil
}

// isOtherBroker reports whether serve's broker with this name is known not to be that of the command.
func isOtherBroker(d *storesession.Session, name string) bool {
	named := func(p failures.Place) bool { return p.Broker == name }
	return d.HasBroker() && slices.ContainsFunc(d.Snapshot.Places, named) && !slices.ContainsFunc(d.Scope.Places(), named)
}

func noteUnknownState(r *cmdutil.Runtime, queue string, why error) {
	r.Notef("cannot tell whether %s is paused or limited: %v", queue, why)
	r.Notef("if a person has paused it: holdfast queue resume %s", textfmt.ShellOperands(queue))
}
