package queuesession

import (
	"context"
	"maps"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
	"github.com/holdfast-mq/holdfast/triage"
)

// claimedOrigin is a source for which only the headers of the messages in place vouch.
type claimedOrigin struct{ place, source string }

// Claims counts the origins for which only headers vouch, among the messages that were found without a name.
type Claims struct{ counts map[claimedOrigin]int }

func hasUnprovenOrigin(m *broker.Stored) bool {
	return triage.NewEntry(m, triage.Detail{NoGroup: true}).QueueHearsay
}

func (c *Claims) add(place string, m *broker.Stored) {
	if !hasUnprovenOrigin(m) || triage.MayBeDelayed(m) {
		return
	}
	if c.counts == nil {
		c.counts = map[claimedOrigin]int{}
	}
	c.counts[claimedOrigin{place, triage.Source(m)}]++
}

// ConfirmOrigins returns those unproven sources of the messages in place that a person confirms. Each has a question
// of its own, so that a forged one cannot pass among the others. --yes confirms none, because nobody has seen them.
func (c *Claims) ConfirmOrigins(ctx context.Context, r *cmdutil.Runtime, place string, sources []string, dryRun bool) (confirmed []string) {
	for _, source := range sources {
		n := c.counts[claimedOrigin{place, source}]
		if n == 0 || ctx.Err() != nil {
			continue
		}
		r.Warnf("%s: %s would go to queue %q. Only a header names it, which a producer could have forged", place, textfmt.Count(n, "message"), source)
		switch {
		case r.Yes || !r.StdinTerminal:
			r.Notef("  to confirm that queue, replace the names of queues in your command with: --from %s %s", textfmt.ShellWord(place), render.Printable(textfmt.ShellOperands(source)))
		case dryRun:
			r.Notef("  the replay will ask you to confirm that queue")
			confirmed = append(confirmed, source)
		case r.Confirm(ctx, "Is %q the right queue?", source) == nil:
			confirmed = append(confirmed, source)
		}
	}
	return confirmed
}

// confirmStoredOrigins is ConfirmOrigins for a plan, which believes the queues that its filter names. If a person
// confirms any, it restricts w to those and the proven ones, and reports whether that leaves messages out.
func (v *Broker) confirmStoredOrigins(ctx context.Context, places []triage.Place, s triage.Selection, w *MoveRequest) (partial bool, err error) {
	if !w.ConfirmsOrigins || !w.canRun(v.Runtime) {
		return false, nil
	}
	allowed := map[string]bool{}
	anyConfirmed := false
	for _, p := range places {
		sources, err := v.countStoredClaims(ctx, p, triage.ListOptions{Select: s, Limit: w.Selector.Limit})
		if err != nil {
			return false, err
		}
		known := slices.DeleteFunc(slices.Clone(sources), func(source string) bool { return source == "" })
		confirmed := v.Location.Claims.ConfirmOrigins(ctx, v.Runtime, p.Queue, known, w.Action.DryRun)
		anyConfirmed = anyConfirmed || len(confirmed) > 0
		for _, source := range sources {
			proven := source != "" && v.Location.Claims.counts[claimedOrigin{p.Queue, source}] == 0
			before, seen := allowed[source]
			allowed[source] = (before || !seen) && (proven || slices.Contains(confirmed, source))
		}
	}
	if anyConfirmed {
		w.NamedQueuesOnly = true
		w.Queues = slices.DeleteFunc(slices.Sorted(maps.Keys(allowed)), func(source string) bool { return !allowed[source] })
	}
	return anyConfirmed && len(w.Queues) < len(allowed), nil
}

// countStoredClaims returns the sources of the selected messages, with "" for those that may not have one.
func (v *Broker) countStoredClaims(ctx context.Context, p triage.Place, o triage.ListOptions) ([]string, error) {
	sources := map[string]bool{}
	_, err := triage.List(ctx, v, p, o, func(m *broker.Stored) error {
		v.Location.Claims.add(p.Queue, m)
		source := triage.Source(m)
		if triage.MayBeDelayed(m) {
			source = ""
		}
		sources[source] = true
		return nil
	})
	return slices.Sorted(maps.Keys(sources)), err
}

// SourceOfLetter returns the queue of one message, for a command that has named only its dead-letter queue. That name
// does not show a group, so it reads the message where browsing has no side effect.
func (f *Location) SourceOfLetter(ctx context.Context, id string) (string, error) {
	byName := f.SourceByName(ctx, f.Flags.From)
	m, err := f.findIfFree(ctx, id)
	if err != nil {
		return "", err
	}
	if m != nil && triage.OriginKnown(m) {
		source := triage.Source(m)
		if hasUnprovenOrigin(m) && !queuename.Overlap(source, byName) {
			return "", cmdutil.Usagef("its producer may have chosen the queue that it shows. If that is the right one, add --to-queue %s", render.Printable(textfmt.ShellWord(source)))
		}
		return source, nil
	}
	if byName == "" {
		return "", cmdutil.Usagef("which queue should get the message? Name it with --to-queue")
	}
	return byName, nil
}

// findIfFree returns nil if it has not looked. On RabbitMQ, a scan hides the messages from the next one for a moment.
func (f *Location) findIfFree(ctx context.Context, id string) (*broker.Stored, error) {
	if f.Catalog.Topology != nil || f.Catalog.CostlyList {
		return nil, nil
	}
	q, err := readcost.Inspect(ctx, f.Broker, f.Flags.From)
	if err != nil || !q.Cost(ctx, readcost.AnyQueue).LeavesNoTrace() {
		return nil, err
	}
	return triage.Find(ctx, f.Broker, triage.Place{Queue: f.Flags.From}, id)
}
