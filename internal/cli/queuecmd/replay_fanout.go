package queuecmd

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/triage"
)

func noteRemovedCopies(r *cmdutil.Runtime, removed map[string]int) {
	for _, queue := range slices.Sorted(maps.Keys(removed)) {
		r.Notef("%s: removed %s of the same originals, so that each is sent once", queue, textfmt.Count(removed[queue], "other dead letter"))
	}
}

// adviseOnCopies suggests commands for the queues that still have copies of the replayed messages.
func (f *replayFlags) adviseOnCopies(ctx context.Context, b app.Broker, v *replayRun) {
	others := v.gate.TakeOtherQueues()
	if v.outcome.Moved == 0 {
		return
	}
	for _, q := range slices.Sorted(maps.Keys(others)) {
		if depth, err := b.Depth(ctx, q); err != nil || depth.Messages > 0 {
			f.adviseOnQueue(v, q, slices.Sorted(slices.Values(others[q])))
		}
	}
}

func (f *replayFlags) adviseOnQueue(v *replayRun, queue string, sources []string) {
	command := func(verb string, sources ...string) string {
		words := append([]string{verb}, f.selector.args()...)
		return render.Printable(suggestedCommand(v.Runtime, strings.Join(words, " "), &locationFlags{from: queue}, sources...))
	}
	for _, source := range sources {
		v.Notef("  look at the copies:   %s", command("peek", source))
	}
	switch o := v.outcome; {
	case v.dryRun:
	case o.Refused+o.Failed+o.Gone+o.Left() > 0, slices.ContainsFunc(f.selector.ids, isPosition):
		v.Notef("  discard them, once you have replayed the rest of %s:   %s", render.Printable(v.from), command("discard", sources...))
	default:
		v.Notef("  discard them, unless somebody needs them there:   %s", command("discard", sources...))
	}
}

// duplicateQueues collects the queues that hold copies of the same failures.
type duplicateQueues struct {
	seen      triage.Copies
	queues    map[string]bool
	preferred string // to replay from
}

func (c *duplicateQueues) add(m *broker.Stored) {
	if c.seen == nil {
		c.seen = triage.Copies{}
		c.queues = map[string]bool{}
	}
	first := c.seen.Add(m)
	if first == "" {
		return
	}
	for _, place := range []string{first, m.Queue} {
		c.queues[place] = true
		if c.preferred == "" || queuename.NamedAfter(place, triage.Source(m)) {
			c.preferred = place
		}
	}
}

func (c *duplicateQueues) advice() string {
	return fmt.Sprintf("the same messages wait in %s: replay them from one queue, such as --from %s, and then discard the copies in the others",
		render.Printable(strings.Join(slices.Sorted(maps.Keys(c.queues)), ", ")), textfmt.ShellWord(c.preferred))
}

// announce tells the gate what the search for queues has seen, before the first of them is replayed.
func (f *locationFlags) announce(ctx context.Context, gate *moves.Gate, from []targetQueue, toQueue string) {
	for queue := range f.duplicates.queues {
		gate.Selected(queue, true)
	}
	for _, at := range from {
		for _, source := range at.sources {
			gate.AddOrigin(ctx, toQueue, source)
		}
	}
}
