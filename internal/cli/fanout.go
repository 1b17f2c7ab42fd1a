package cli

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/expiry"
	"github.com/holdfast-mq/holdfast/internal/shell"
	"github.com/holdfast-mq/holdfast/triage"
)

// deadOrigins are the queues and keys under which the broker has dead-lettered the messages of a replay.
type deadOrigins map[broker.Origin]bool

func (d deadOrigins) add(m *broker.Stored) {
	if m.DeadLettered != "" {
		d[triage.Origin(m)] = true
	}
}

// otherPlaces returns the other queues that got the dead letters of a replay, each with the queues that they came from.
func (v *replay) otherPlaces(ctx context.Context, f *managementFlags) map[string][]string {
	at := v.urlFrom(v.url, brokerVariables)
	url, vhost, err := f.address(v.root, at)
	if err != nil || vhost == "" || v.DeadLetterRoutes == nil {
		return nil
	}
	wait := guessedWait
	if v.urlFrom(f.url, managementVariables) != "" {
		wait = namedWait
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
func (f *replayFlags) warnOfFanout(ctx context.Context, b app.Broker, v *replay) {
	if v.outcome.Moved == 0 {
		return
	}
	if len(v.origins) == 0 && f.toQueue != "" && f.place.from != "" { // such a replay may not have read its messages first
		v.origins[broker.Origin{Queue: f.toQueue, Key: f.toQueue}] = true
	}
	others := v.otherPlaces(ctx, &f.place.management)
	for _, q := range slices.Sorted(maps.Keys(others)) {
		if depth, err := b.Depth(ctx, q); err != nil || depth.Messages > 0 {
			f.adviseOnCopies(v, q, slices.Sorted(slices.Values(others[q])))
		}
	}
}

func (f *replayFlags) adviseOnCopies(v *replay, queue string, sources []string) {
	command := func(verb string, sources ...string) string {
		words := append([]string{verb}, f.pick.words()...)
		return printable(v.command(strings.Join(words, " "), &placeFlags{from: queue}, sources...))
	}
	v.warn("dead letters of %s also go to %s: a replay from there, or with --group, would send these messages again", strings.Join(sources, ", "), queue)
	for _, source := range sources {
		v.say("  look at the copies:   %s", command("peek", source))
	}
	switch o := v.outcome; {
	case v.dry:
	case o.Refused+o.Failed+o.Gone+o.Left() > 0, slices.ContainsFunc(f.pick.ids, isPlace):
		v.say("  discard them, once you have replayed the rest of %s:   %s", printable(v.from), command("discard", sources...))
	default:
		v.say("  discard them, unless somebody needs them there:   %s", command("discard", sources...))
	}
}

// copyPlaces collects the queues that hold copies of the same failures.
type copyPlaces struct {
	seen   triage.Copies
	places map[string]bool
	best   string // to replay from
}

func (c *copyPlaces) add(m *broker.Stored) {
	if c.seen == nil {
		c.seen, c.places = triage.Copies{}, map[string]bool{}
	}
	first := c.seen.Add(m)
	if first == "" {
		return
	}
	for _, place := range []string{first, m.Queue} {
		if c.places[place] = true; c.best == "" || expiry.NamedAfter(place, triage.Source(m)) {
			c.best = place
		}
	}
}

func (c *copyPlaces) advice() string {
	return fmt.Sprintf("the same messages wait in %s: replay them from one queue, such as --from %s, and then discard the copies in the others",
		printable(strings.Join(slices.Sorted(maps.Keys(c.places)), ", ")), shell.Word(c.best))
}
