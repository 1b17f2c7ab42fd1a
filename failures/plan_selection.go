package failures

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
)

// A person must know which queues a plan will touch, and which of its messages other plans have, before they make it.
// [Plans.Select] tells them. A plan of their own that they have only previewed is no obstacle: see [Plans.Revise].

// QueueCount counts messages that have failed in one queue.
type QueueCount struct {
	Broker string `json:"broker"`
	Queue  string `json:"queue"`

	// Place is set instead of Queue for dead letters that name no queue. It is the queue in which they were found.
	Place string `json:"place,omitempty"`
	Count int64  `json:"count"`
}

// Name returns the queue, or else the place.
func (q QueueCount) Name() string { return cmp.Or(q.Queue, q.Place) }

// queueCounts has its counts under keys whose Count is 0.
type queueCounts map[QueueCount]int64

func (c queueCounts) add(in Source, place string, n int64) {
	if in.Queue != "" {
		place = ""
	}
	c[QueueCount{Broker: in.Broker, Queue: in.Queue, Place: place}] += n
}

func (c queueCounts) largestFirst() (all []QueueCount) {
	for q, n := range c {
		if q.Count = n; n > 0 {
			all = append(all, q)
		}
	}
	slices.SortFunc(all, func(a, b QueueCount) int {
		return cmp.Or(cmp.Compare(b.Count, a.Count), cmp.Compare(a.Name(), b.Name()), cmp.Compare(a.Broker, b.Broker))
	})
	return all
}

// Selection says what a plan from [Plans.Revise] would find now. It does not check single messages, as a [DryRun] does.
type Selection struct {
	// Queues has the messages that no other plan keeps, the largest queue first. With More, the count had to stop, so
	// there may be more messages and more queues.
	Queues []QueueCount
	More   bool

	Taken    map[int64]int64 // as in [Preview]
	Replaces []int64         // the ids of the plans that would be cancelled
}

// Select describes the stored messages that match f, and those of held, which is from [Plans.CountHeld] or zero. author
// is the person who would make the plan.
func (ps Plans) Select(ctx context.Context, f Filter, held HeldCount, author string) (found Selection, err error) {
	var counts queueCounts
	var bins map[int64]*namedBin
	var othersMayHaveSome bool
	err = ps.db.read(ctx, "counting a selection", func(t *tx) error {
		s, err := newSearch(t, f)
		if err != nil && held.Total == 0 { // the store does not know a group that has only held messages
			return err
		}
		found, counts = Selection{Taken: map[int64]int64{}}, queueCounts{}
		if err == nil {
			bins = s.bins
			found.More = counts.addMatches(t, s)
		}
		for _, p := range openPlans(t) {
			if p.isDraftOf(t, author, f) {
				found.Replaces = append(found.Replaces, p.ID)
			} else if len(counts) > 0 && !p.reachedAllStored() {
				othersMayHaveSome = othersMayHaveSome || found.More || counts.hasQueueOf(p)
			}
		}
		found.addHeld(t, held.answers, counts)
		return nil
	})
	if err == nil && othersMayHaveSome {
		err = walkMatches(ctx, ps.db, f, func(seqs []int64) error {
			return ps.db.read(ctx, "counting a selection", func(t *tx) error {
				found.subtractTaken(t, seqs, bins, counts)
				return nil
			})
		})
	}
	found.Queues = counts.largestFirst()
	return found, err
}

func (c queueCounts) addMatches(t *tx, s *messageSearch) (more bool) {
	buckets, more := s.countByBucket(t)
	for bucket, n := range buckets {
		c.add(s.bins[bucket.bin].source(), s.bins[bucket.bin].drainedQueue, n)
	}
	return more
}

func (c queueCounts) hasQueueOf(p *planRecord) bool {
	return slices.ContainsFunc(slices.Collect(maps.Keys(c)), func(q QueueCount) bool { return p.Sources[q.Queue] })
}

func (s *Selection) addHeld(t *tx, answers []holdAnswer, counts queueCounts) {
	ownerOf := heldInOpenPlans(t, answers)
	for _, answer := range answers {
		for _, m := range answer.Messages {
			if owner := ownerOf[heldDigest(m.Digest)]; owner != 0 && !oneOf(owner, s.Replaces...) {
				s.Taken[owner]++
			} else {
				counts.add(answer.Source, "", 1)
			}
		}
	}
}

// subtractTaken moves those of these messages that other plans have from counts to Taken.
func (s *Selection) subtractTaken(t *tx, seqs []int64, bins map[int64]*namedBin, counts queueCounts) {
	ownerOf := owningPlans(t, seqs)
	maps.DeleteFunc(ownerOf, func(_ int64, p *planRecord) bool { return p.Stage.Final() || oneOf(p.ID, s.Replaces...) })
	for _, m := range loadStates(t, slices.Sorted(maps.Keys(ownerOf))) {
		if b := bins[m.bin]; b != nil { // a split may have made its bin meanwhile
			s.Taken[ownerOf[m.seq].ID]++
			counts.add(b.source(), b.drainedQueue, -1)
		}
	}
}

// Revise is [Plans.New] for a person who has seen a preview, and has gone back to correct a limit or an edit. It cancels
// their plans of the same filter that nobody has started, which would otherwise keep all the messages.
func (ps Plans) Revise(ctx context.Context, r Request, by Act) (Plan, error) {
	return ps.create(ctx, r, by, func(pb *planBuilder) { pb.replacesDrafts = true })
}

// isDraftOf reports whether author has made the plan with the filter f, and nobody has started it. upto: only keeps out
// the messages that have arrived since a search, so it does not make a filter different.
func (p *planRecord) isDraftOf(t *tx, author string, f Filter) bool {
	isUnstarted := p.Stage == Ready && oneOf(p.Kind, Replay, Discard)
	return isUnstarted && p.Author == author && p.Filter.Without("upto") == f.Without("upto") && t.scope.hasPlan(t, p)
}

// cancelDrafts runs in the transaction that stores the new plan. So a request that is refused cancels nothing, and a plan
// that somebody has just started goes on.
func (pb *planBuilder) cancelDrafts(t *tx) {
	for _, p := range openPlans(t) {
		if p.isDraftOf(t, pb.Author, pb.Filter) {
			p.enterStage(t, Cancelled, Act{By: pb.Author, Why: fmt.Sprintf("plan %d has replaced it", pb.ID)}, "cancelled")
			p.save(t)
		}
	}
}
