package queuestate

import (
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/consumer/condition"
)

// Several things can stop a queue at once: an operator's pause, a consumer that has paused itself, or a hold. A person
// who has ended one may think that work goes on. So the commands that resume a queue then list what is left. A replica
// is a consumer that reports to serve, the monitoring server.

// Obstacle is something that stops or slows a queue, or that could not be checked.
type Obstacle struct {
	Text string // if there is a command, this ends in words that lead to it, such as "To end the pause"

	// Verb and Operands are the holdfast command that helps, quoted for a shell. Flags go between them. Both may be
	// empty.
	Verb, Operands string
}

// Obstacles lists all that a person should know after ending a pause. The queue's state names only the worst.
func (d Detail) Obstacles() []Obstacle {
	all := d.ObstaclesBesideHold()
	switch {
	case d.Held > 0:
		return append(all, d.obstacle("resume", "has %s. To end the hold now", textfmt.Amount(d.Held, "held message")))
	case d.Held < 0: // unknown
		return append(all, d.obstacle("resume", "may have held messages: serve has no count of them. To end a hold now"))
	}
	return all
}

// ObstaclesBesideHold lists the obstacles other than held messages. Use it just after ending a hold, when serve's count
// of those is out of date.
func (d Detail) ObstaclesBesideHold() []Obstacle {
	all := d.pauses()
	if len(all) == 0 && (d.State == Stuck || d.State == Failing) {
		all = append(all, d.obstacle("queue show", "is %s. %s. For more", d.State, d.Reason))
	}
	if d.Control.Rate > 0 {
		limit := d.obstacle("queue limit", "is limited to %v a second. To end the limit", d.Control.Rate)
		limit.Operands += " 0" // a rate of 0 ends the limit
		all = append(all, limit)
	}
	return slices.Concat(all, d.missingReports())
}

// pauses lists who or what has paused the consumers: an operator or their own program, their brake, and an outage.
func (d Detail) pauses() (all []Obstacle) {
	reporting := replicas(d.Replicas).reporting()
	howMany := func(some replicas) string {
		return fmt.Sprintf("%d of %s", len(some), textfmt.Count(len(reporting), "replica"))
	}
	// A paused replica was paused by its own program only if it has applied the current settings. Until then, it may
	// still obey an operator's earlier pause.
	selfPaused := reporting.matching(func(r Replica) bool { return r.is(condition.Paused) && r.Applied == d.Control.Version })
	if d.Control.Paused() {
		all = append(all, d.obstacle("queue resume", "is paused by %s. To end the pause", d.Control.PausedBy))
	} else if len(selfPaused) > 0 {
		all = append(all, d.obstacle("queue show", "is paused by its own program in %s. To see which", howMany(selfPaused)))
	}
	if d.BrakedBy != "" {
		const braked = "is paused by the brake, because most messages failed. Deploy a fix. "
		if len(reporting) > 0 {
			all = append(all, d.obstacle("queue pass-brake", braked+"Or, to park those that fail"))
		} else { // pass-brake reaches only consumers that report
			all = append(all, d.obstacle("parked", braked+"For the error"))
		}
	}
	if down := reporting.matching(Replica.waitsForDependency); len(down) > 0 {
		all = append(all, d.obstacle("queue show", "is paused for an outage in %s, and goes on by itself afterwards. For more", howMany(down)))
	}
	return all
}

// missingReports says what cannot be checked because no consumer reports. It is empty if the brake is already known to
// be the cause.
func (d Detail) missingReports() []Obstacle {
	switch {
	case d.Reporting > 0, d.BrakedBy != "":
		return nil
	case d.Consumers == 0:
		return []Obstacle{WithoutConsumer(d.Queue)}
	}
	return []Obstacle{{Text: "cannot tell whether " + d.Queue + " is paused by the brake or for an outage: no consumer reports to serve"}}
}

// WithoutConsumer returns the obstacle for a queue on which the broker counts no consumer. Its service may still be
// running, because a paused consumer may leave its queue, and serve does not know those of other local users.
func WithoutConsumer(queue string) Obstacle {
	return Obstacle{Text: "the broker sees no consumer of " + queue + ", but a consumer may leave its queue while it is paused. " +
		"If work does not go on within a minute, check that its service runs, and whether its log says that it is paused"}
}

// obstacle returns an obstacle whose text begins with the queue's name, and whose command is "holdfast VERB QUEUE".
func (d Detail) obstacle(verb, format string, args ...any) Obstacle {
	return Obstacle{Text: d.Queue + " " + fmt.Sprintf(format, args...), Verb: verb, Operands: textfmt.ShellOperands(d.Queue)}
}
