package queuesession

import (
	"context"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// queueRead is what a command has learned about reading one queue.
type queueRead struct {
	cost readcost.Cost // once it is announced

	hidden  int  // messages that the depth leaves out
	delayed bool // the broker may be what hides them

	warnedOfReaders bool
	browsed         bool // it is a hold, and BrowseEach has read it
}

func (c *Coverage) readOf(queue string) *queueRead {
	if c.reads == nil {
		c.reads = map[string]*queueRead{}
	}
	if c.reads[queue] == nil {
		c.reads[queue] = &queueRead{}
	}
	return c.reads[queue]
}

// countHidden may wait for the broker's statistics, but only once in a command.
func (c *Coverage) countHidden(ctx context.Context, r *cmdutil.Runtime, q *readcost.Queue, listed queues.FailureQueue) {
	read := c.readOf(q.Name)
	read.hidden = 0
	if listed.Counted && listed.Messages <= q.Messages && q.Consumers == 0 {
		return
	}
	if c.statisticsDue.IsZero() {
		c.statisticsDue = time.Now().Add(readcost.StatisticsLag)
	}
	hidden, known := q.Hidden(ctx, c.statisticsDue)
	if !known {
		hidden = listed.UnackedBeyond(q.Depth)
	}
	if !known && !listed.Counted {
		c.doubtEmptyQueue(ctx, r, *q)
	}
	read.hidden = hidden
	read.delayed = hidden > 0 && q.Cost(ctx, readcost.AnyQueue).Delays
}

// doubtEmptyQueue withholds the all-clear if only the missing statistics could show another reader.
func (c *Coverage) doubtEmptyQueue(ctx context.Context, r *cmdutil.Runtime, q readcost.Queue) {
	gap := queues.Gap{Queue: q.Name, Why: "no message is ready, but only the management API shows those that another reader or a replay has"}
	if q.Empty() && q.Consumers == 0 && !slices.Contains(c.Gaps, gap) && q.Cost(ctx, readcost.AnyQueue).HidesReaders {
		r.Notef("%s", gap)
		c.Gaps = append(c.Gaps, gap)
	}
}

// Hidden is how many messages the last count of a queue has left out, because another client has them or the broker
// delays them.
func (c *Coverage) Hidden(queue string) int { return c.readOf(queue).hidden }

const hiddenByDelay = "the queue's delayed retry hides them for a while after each read"

// HiddenIn describes those messages for a list. It is zero if there are none.
func (c *Coverage) HiddenIn(s ListedQueue) SkippedQueue {
	switch read := c.readOf(s.Queue); {
	case read.hidden == 0:
		return SkippedQueue{}
	case read.delayed:
		return SkippedQueue{s, read.hidden, hiddenByDelay + "; look again later"}
	case s.Found.Role == queues.RoleHold:
		return SkippedQueue{s, read.hidden, "their consumer or another reader has them at the moment"}
	default:
		return SkippedQueue{s, read.hidden, "a replay, another reader or a stuck consumer had them unacknowledged a few seconds ago; look again"}
	}
}

// WarnOfOtherReaders warns, once for each queue, if it has messages that its depth leaves out. Further signs of that
// are a consumer, or fewer messages than were counted.
func (c *Coverage) WarnOfOtherReaders(r *cmdutil.Runtime, queue string, signs int) {
	read := c.readOf(queue)
	if read.warnedOfReaders || signs+read.hidden == 0 {
		return
	}
	read.warnedOfReaders = true
	c.Incomplete = true
	if read.delayed {
		r.Warnf("this leaves out %s of %s: %s. Run the same command again later", textfmt.Count(read.hidden, "message"), queue, hiddenByDelay)
		c.Gaps = append(c.Gaps, queues.Gap{Queue: queue, Why: hiddenByDelay})
		return
	}
	r.Warnf("somebody else has unacknowledged messages of %s, and they are left out. If that is a browse or a replay, run the same command again. "+
		"Holdfast cannot take them from a service%s", queue, deadNodeAdvice(r))
	c.Gaps = append(c.Gaps, queues.Gap{Queue: queue, Why: "somebody else has unacknowledged messages"})
}

// deadNodeAdvice is for messages that no client has, so that another run would not help.
func deadNodeAdvice(r *cmdutil.Runtime) string {
	if app.VHostOf(r.FlagOrEnv(r.BrokerURL, cmdutil.BrokerVariables)) == "" {
		return ""
	}
	return ". If a node has died, RabbitMQ before 4.3 can keep them until the queue's leader restarts: holdfast doctor names that node"
}

// TakenByOthers returns how many counted messages a scan has missed, unless the driver has named another cause.
func TakenByOthers(o triage.Outcome) int {
	if o.Incomplete != "" {
		return 0
	}
	return o.Gone
}
