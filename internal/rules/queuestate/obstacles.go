package queuestate

import (
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/consumer/condition"
)

// Obstacle is something that stops or slows a queue, or that could not be checked.
type Obstacle struct {
	Text string

	// Verb and Operands are the command that helps, quoted for a shell. Flags go between them. Both may be empty.
	Verb, Operands string
}

// Obstacles lists all that a person should know after ending a pause. The queue's state names only the worst.
func (d Detail) Obstacles() []Obstacle {
	all := d.ObstaclesBesideHold()
	switch {
	case d.Held > 0:
		return append(all, d.obstacle("resume", "has %s. To end the hold now", textfmt.Amount(d.Held, "held message")))
	case d.Held < 0:
		return append(all, d.obstacle("resume", "may have held messages: serve has no count of them. To end a hold now"))
	}
	return all
}

// ObstaclesBesideHold is for a person who has just ended the hold, which outdates serve's count of it.
func (d Detail) ObstaclesBesideHold() []Obstacle {
	all := d.pauses()
	if len(all) == 0 && (d.State == Stuck || d.State == Failing) {
		all = append(all, d.obstacle("queue show", "is %s. %s. For more", d.State, d.Reason))
	}
	if d.Control.Rate > 0 {
		limit := d.obstacle("queue limit", "is limited to %v a second. To end the limit", d.Control.Rate)
		limit.Operands += " 0"
		all = append(all, limit)
	}
	return slices.Concat(all, d.missingReports())
}

func (d Detail) pauses() (all []Obstacle) {
	reporting := replicas(d.Replicas).reporting()
	share := func(some replicas) string {
		return fmt.Sprintf("%d of %s", len(some), textfmt.Count(len(reporting), "replica"))
	}
	selfPaused := reporting.that(func(r Replica) bool { return r.is(condition.Paused) && r.Applied == d.Control.Version })
	if d.Control.Paused() {
		all = append(all, d.obstacle("queue resume", "is paused by %s. To end the pause", d.Control.PausedBy))
	} else if len(selfPaused) > 0 {
		all = append(all, d.obstacle("queue show", "is paused by its own program in %s. To see which", share(selfPaused)))
	}
	if d.BrakedBy != "" {
		const braked = "is paused by the brake, because most messages failed. Deploy a fix. "
		if len(reporting) > 0 {
			all = append(all, d.obstacle("queue pass-brake", braked+"Or, to park those that fail"))
		} else { // no consumer would hear of pass-brake
			all = append(all, d.obstacle("parked", braked+"For the error"))
		}
	}
	if down := reporting.that(Replica.waitsForDependency); len(down) > 0 {
		all = append(all, d.obstacle("queue show", "is paused for an outage in %s, and goes on by itself afterwards. For more", share(down)))
	}
	return all
}

func (d Detail) missingReports() []Obstacle {
	switch {
	case d.Reporting > 0, d.BrakedBy != "":
		return nil
	case d.Consumers == 0:
		return []Obstacle{WithoutConsumer(d.Queue)}
	}
	return []Obstacle{{Text: "cannot tell whether " + d.Queue + " is paused by the brake or for an outage: no consumer reports to serve"}}
}

// WithoutConsumer is for a queue of which only the broker's count is known. A paused consumer may leave its queue.
func WithoutConsumer(queue string) Obstacle {
	return Obstacle{Text: "the broker sees no consumer of " + queue + ": start its service. If that runs, its log says whether it is paused"}
}

func (d Detail) obstacle(verb, format string, args ...any) Obstacle {
	return Obstacle{Text: d.Queue + " " + fmt.Sprintf(format, args...), Verb: verb, Operands: textfmt.ShellOperands(d.Queue)}
}
