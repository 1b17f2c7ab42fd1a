package queuesession

import (
	"context"
	"math"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// These rules are for commands that leave every message where it is. Reading too much does little harm, and missing a
// failure does, so a name stands for all failure queues to which it leads, and a topic for all its consumer groups.
var (
	// ForReading replaces each topic by its groups.
	ForReading = NameRule{choose: (*resolver).chooseToRead, maxGroups: math.MaxInt, allowsDeadLetterQueueAmongNames: true}

	// ForReadingOne is [ForReading] for a command that takes one name. A topic with several groups keeps its name, and
	// the failure queues of all of them are listed under it.
	ForReadingOne = NameRule{choose: (*resolver).chooseToRead, maxGroups: 1}

	// ForCounting is [ForReading] for a command that only counts. It accepts a source whose dead letters somebody
	// consumes, and leaves it to the command to print the gaps of a listing.
	ForCounting = NameRule{choose: (*resolver).chooseToCount, maxGroups: math.MaxInt, allowsDeadLetterQueueAmongNames: true}
)

func (r *resolver) chooseToRead(ctx context.Context, name string) (choice, error) {
	listing := r.listWithGroups(ctx, name)
	candidates := r.catalog.Choose(ctx, listing)
	if len(candidates) > 1 { // The command reads the others too, so nobody has to choose.
		candidates = candidates[:1]
	}
	queue, err := r.pickOne(ctx, listing, candidates)
	return choice{listing: listing, queue: queue}, err
}

func (r *resolver) chooseToCount(ctx context.Context, name string) (choice, error) {
	found := choice{listing: r.listWithGroups(ctx, name)}
	if candidates := r.catalog.Choose(ctx, found.listing); len(candidates) > 0 {
		found.queue = candidates[0]
	}
	return found, nil
}

// listWithGroups searches for all failure queues of name, and for those of its groups if it is a topic.
func (r *resolver) listWithGroups(ctx context.Context, name string) queues.Listing {
	listing := r.catalog.OfForReading(ctx, name)
	for _, group := range r.named.topics[name].Groups {
		listing.Merge(r.catalog.Of(ctx, group))
	}
	if list := r.topicListFor(ctx, name, &listing); list != "" {
		r.named.Notices.Notef("%s", partOfListText(name, list))
		listing = r.catalog.Of(ctx, list)
	}
	r.catalog.Search(ctx, &listing)
	return listing
}

// addGapsOfTopics keeps dead letters from being overlooked when a topic was replaced by its groups. Some dead-letter
// queues are found only by the topic's own name. Each of those that has messages becomes a gap in a group's listing.
func (r *resolver) addGapsOfTopics(ctx context.Context) {
	listings := r.named.Listings
	var merged queues.Listing
	for _, listing := range listings {
		merged.Merge(listing)
	}
	for _, topic := range r.named.topics {
		firstGroup := slices.IndexFunc(listings, func(l queues.Listing) bool { return slices.Contains(topic.Groups, l.Source) })
		if firstGroup < 0 {
			continue
		}
		ofTopic := r.catalog.TopicOnlyListing(ctx, topic)
		gaps := ofTopic.Gaps
		for _, q := range ofTopic.Queues {
			isListed := slices.ContainsFunc(merged.Queues, func(other queues.FailureQueue) bool { return other.Name == q.Name })
			if !isListed && r.catalog.HasMessages(ctx, q.Name) {
				why := "it may have dead letters of " + topic.Queue + ": holdfast parked --from " + textfmt.ShellWord(q.Name)
				gaps = append(gaps, queues.Gap{Queue: q.Name, Why: why})
			}
		}
		listings[firstGroup].Merge(queues.Listing{Gaps: gaps})
	}
}
