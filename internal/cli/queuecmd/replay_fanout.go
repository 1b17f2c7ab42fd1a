package queuecmd

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/queuename"
	"github.com/holdfast-mq/holdfast/internal/textfmt"
	"github.com/holdfast-mq/holdfast/triage"
)

// deadLetterOrigins are the queues and keys under which the broker has dead-lettered the messages of a replay.
type deadLetterOrigins map[broker.Origin]bool

func (d deadLetterOrigins) add(m *broker.Stored) {
	if m.DeadLettered != "" {
		d[triage.Origin(m)] = true
	}
}

// otherDeadLetterQueues returns the other queues that got the dead letters of a replay, each with the queues that they came from.
func (v *replayRun) otherDeadLetterQueues(ctx context.Context, f *cmdutil.ManagementFlags) map[string][]string {
	at := v.FlagOrEnv(v.BrokerURL, cmdutil.BrokerVariables)
	url, vhost, err := f.Address(v.Runtime, at)
	if err != nil || vhost == "" || v.DeadLetterRoutes == nil {
		return nil
	}
	wait := cmdutil.GuessedAPITimeout
	if v.FlagOrEnv(f.URL, cmdutil.ManagementVariables) != "" {
		wait = cmdutil.ConfiguredAPITimeout
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	routes, others := v.DeadLetterRoutes(url, vhost), map[string][]string{}
	for origin := range v.origins {
		reached := routes(ctx, origin.Queue, origin.Key)
		if !slices.Contains(reached, v.from) {
			continue
		}
		for _, q := range reached {
			if q != v.from && q != origin.Queue && !slices.Contains(others[q], origin.Queue) {
				others[q] = append(others[q], origin.Queue)
			}
		}
	}
	return others
}

// warnOfFanout names the queues from which a later replay would send the same messages again.
func (f *replayFlags) warnOfFanout(ctx context.Context, b app.Broker, v *replayRun) {
	if v.outcome.Moved == 0 {
		return
	}
	if len(v.origins) == 0 && f.toQueue != "" && f.location.from != "" { // such a replay may not have read its messages first
		v.origins[broker.Origin{Queue: f.toQueue, Key: f.toQueue}] = true
	}
	others := v.otherDeadLetterQueues(ctx, &f.location.management)
	for _, q := range slices.Sorted(maps.Keys(others)) {
		if depth, err := b.Depth(ctx, q); err != nil || depth.Messages > 0 {
			f.adviseOnCopies(v, q, slices.Sorted(slices.Values(others[q])))
		}
	}
}

func (f *replayFlags) adviseOnCopies(v *replayRun, queue string, sources []string) {
	command := func(verb string, sources ...string) string {
		words := append([]string{verb}, f.selector.args()...)
		return render.Printable(suggestedCommand(v.Runtime, strings.Join(words, " "), &locationFlags{from: queue}, sources...))
	}
	v.Warnf("dead letters of %s also go to %s: a replay from there, or with --group, would send these messages again", strings.Join(sources, ", "), queue)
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
		c.seen, c.queues = triage.Copies{}, map[string]bool{}
	}
	first := c.seen.Add(m)
	if first == "" {
		return
	}
	for _, place := range []string{first, m.Queue} {
		if c.queues[place] = true; c.preferred == "" || queuename.NamedAfter(place, triage.Source(m)) {
			c.preferred = place
		}
	}
}

func (c *duplicateQueues) advice() string {
	return fmt.Sprintf("the same messages wait in %s: replay them from one queue, such as --from %s, and then discard the copies in the others",
		render.Printable(strings.Join(slices.Sorted(maps.Keys(c.queues)), ", ")), textfmt.ShellWord(c.preferred))
}
