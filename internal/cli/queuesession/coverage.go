package queuesession

import (
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// Coverage records what a command could not read, and what its reads cost. It prints each warning once.
type Coverage struct {
	Gaps       []queues.Gap // that a warning or an error has reported
	Incomplete bool         // messages that may be meant were left out, and a warning says why

	reads         map[string]*queueRead
	statisticsDue time.Time // from then on, the broker's statistics are newer than this command
}

// CheckComplete returns an error if messages were left out.
func (c *Coverage) CheckComplete() error {
	if c.Incomplete {
		return cmdutil.Incomplete("the result is incomplete: see the warnings")
	}
	return nil
}

// WarnIfDoubtful reports a scan that may have missed messages.
func (c *Coverage) WarnIfDoubtful(r *cmdutil.Runtime, queue string, o triage.Outcome) {
	if o.Incomplete != "" {
		r.Warnf("%s: the total may be incomplete: %s", queue, o.Incomplete)
		c.Incomplete = true
	}
}

// warnOfCost speaks once for each queue.
func (c *Coverage) warnOfCost(r *cmdutil.Runtime, queue string, cost readcost.Cost) {
	read := c.readOf(queue)
	switch {
	case read.cost.Level != readcost.Free:
	case cost.Warning() != "":
		r.Warnf("browsing %s has a side effect: %s", queue, cost.Warning())
	case cost.Level == readcost.CostsIfCut && cost.Unknown != "":
		r.Notef("%s: its delivery limit could not be checked: %s", queue, cost.Unknown)
	}
	read.cost = cost
}

// IsCostly reports whether each scan of a queue that was counted brings its messages closer to a limit.
func (c *Coverage) IsCostly(queue string) bool { return c.readOf(queue).cost.Level == readcost.Costs }

// maxPreviewUnasked is the longest queue that a command reads twice for a preview that nobody has to confirm.
const maxPreviewUnasked = 1000

// MayPreview reports whether a move should read a queue beforehand, only to show its errors. Call it after the count.
func (c *Coverage) MayPreview(r *cmdutil.Runtime, queue string, depth broker.Depth) bool {
	if r.JSON() || !c.readOf(queue).cost.AllowsExtraRead() {
		return false
	}
	isAsked := r.StdinTerminal && !r.Yes
	return isAsked || !depth.Approximate && depth.Messages <= maxPreviewUnasked // where counts are approximate, reads are billed
}
