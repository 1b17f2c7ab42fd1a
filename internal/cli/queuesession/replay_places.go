package queuesession

import (
	"context"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/internal/queues"
)

// candidates is [queues.Catalog.Choose]. A replay needs nobody to choose, because it goes on to the other queues. It begins
// with one that may be an archive only if there is no other.
func (f *Location) candidates(ctx context.Context, l queues.Listing) []queues.FailureQueue {
	originals := l
	originals.Queues = slices.DeleteFunc(l.Kept(), func(q queues.FailureQueue) bool { return !f.replayTakes(ctx, l, q) })
	if best := f.Catalog.Choose(ctx, originals); len(best) > 0 {
		return best[:1]
	}
	best := f.Catalog.Choose(ctx, l)
	if !f.Purpose.TakesEveryPlace || len(best) != 1 || !f.Catalog.HasMessages(ctx, best[0].Name) {
		return best
	}
	for _, rival := range f.Catalog.Rivals(ctx, l, best[0]) { // it may be empty because its letters were replayed
		best = append(best, queues.FailureQueue{Name: rival})
	}
	return best
}

// replayTakes reports whether the command is a replay, and takes q although nobody has named it.
func (f *Location) replayTakes(ctx context.Context, l queues.Listing, q queues.FailureQueue) bool {
	return f.Purpose.TakesEveryPlace && l.Source != "" && f.Catalog.ArchiveSign(ctx, l, q) == ""
}

// addFurtherPlace lets a replay take the messages of source from q, too.
func (f *Location) addFurtherPlace(source string, q queues.FailureQueue) {
	f.Named.chosen[q.Name] = q
	f.Named.further = append(f.Named.further, Target{Place: placeOf(q, source, false), Sources: []string{source}, Further: true})
}

// withFurtherPlaces adds the further places of these sources to their chosen ones.
func (f *Location) withFurtherPlaces(chosen []Target, sources []string) []Target {
	for _, at := range f.Named.further {
		if !slices.Contains(sources, at.Sources[0]) {
			continue
		}
		known := len(chosen)
		chosen = addSource(chosen, at.Place, at.Sources[0])
		if len(chosen) > known {
			chosen[known].Further = true
		}
	}
	return chosen
}

// IsOwnDeadLetterQueue reports whether only source is known to use a dead-letter queue, so that a letter in it which does
// not say where it failed is one of source. It may read the first letters.
func (f *Location) IsOwnDeadLetterQueue(ctx context.Context, queue, source string, depth broker.Depth) bool {
	q, isListed := f.Named.chosen[queue]
	if !isListed {
		if !(queues.FailureQueue{Name: queue, Role: queues.RoleDead}).IsOwnOf(source) { // the name spares most commands a listing
			return false
		}
		listed := f.Catalog.Of(ctx, source).Queues
		i := slices.IndexFunc(listed, func(q queues.FailureQueue) bool { return q.Name == queue })
		if i < 0 {
			return false
		}
		q = listed[i]
	}
	routeSuffices := depth.Approximate && q.Evidence == queues.EvidenceRoute // such a broker bills each read
	letters := contents.DeadLetters{
		Queue:          q,
		HasOtherGroups: func(source string) bool { return f.hasOtherGroups(ctx, source) },
		Sources: func() []string {
			if routeSuffices {
				return nil
			}
			return f.Catalog.SourcesIn(ctx, q)
		},
	}
	return letters.BelongTo(source)
}

// hasOtherGroups reports whether several groups read the topic of source, or may.
func (f *Location) hasOtherGroups(ctx context.Context, source string) bool {
	topic, _, isGroup := strings.Cut(source, "/")
	readers, err := resolve.Groups(ctx, f.Broker.Broker, topic)
	if isGroup {
		return err != nil || slices.ContainsFunc(readers, func(reader string) bool { return reader != source })
	}
	return err != nil || len(readers) > 1
}
