package kafka

// A failed record that waits in place blocks its key. holdfast park lets a person free that key at once. Only the
// record's owner can settle it, so the command leaves a note for the owner, and then watches the parked topic.

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

const (
	// ownerWait is how long holdfast park waits for a running consumer. It is short enough for a request to the console.
	ownerWait = 20 * time.Second

	ownerPoll = 200 * time.Millisecond
)

// findSuspectsInPlace lists the records that wait in place, or those of them that a person has selected. It returns nil
// if none waits. Other commands show these records as failed, so it also does for a search that nobody has asked for.
func (b *Broker) findSuspectsInPlace(ctx context.Context, search queues.Search) (*queues.Suspects, error) {
	queue, invalid := parseSource(search.Queue)
	if invalid != nil || search.Unasked {
		return nil, invalid
	}
	hold := &partitionLog{kind: holdTopic}
	hold.topic = b.names.topic(queue.canonical(), holdTopic)
	all, err := b.findInPlace(ctx, hold.topic)
	if len(all) == 0 {
		return nil, err
	}
	found := &queues.Suspects{InPlace: true}
	parker := &inPlaceParker{broker: b, queue: queue.canonical(), found: found}
	found.Park = parker.park
	picker := search.NewPicker()
	for r, err := range b.readInPlace(ctx, &backlog{logs: []*partitionLog{hold}, inPlace: all}) {
		if err != nil {
			return nil, err
		}
		w := r.inPlace
		stored := b.formats.Attach(r.stored(hold.topic))
		m := queues.Suspect{Stored: stored, ID: w.suspectID(), Likely: true, Why: "it has failed, and the later records of its key wait for it"}
		m.Position = queues.NoPosition
		ids := []string{m.ID, w.position, fmt.Sprintf("%s/%d/%d", w.topic, w.index, w.offset)}
		if w.topic == queue.topic {
			ids = append(ids, fmt.Sprintf("%d@%d", w.index, w.offset))
		}
		if m.Chosen = !search.IsEmpty() && picker.Pick(m.Stored, ids...); m.Chosen {
			parker.chosen = append(parker.chosen, w)
		}
		if m.Chosen || search.IsEmpty() {
			found.Messages = append(found.Messages, m)
		}
	}
	found.Missing = picker.Wanted
	return found, nil
}

// inPlaceParker has the chosen records parked by their owners.
type inPlaceParker struct {
	broker *Broker
	queue  source
	found  *queues.Suspects
	chosen []*waitingInPlace
}

// park returns how many copies have arrived in the parked topic, and sets found.Pending to how many records still wait.
// Any other has succeeded meanwhile. The copies keep their own failure headers.
func (p *inPlaceParker) park(ctx context.Context, _ func(queues.Suspect) *broker.Capture) (parked int, err error) {
	b := p.broker
	logs, err := b.logs.list(ctx, b.names.topic(p.queue, parkedTopic))
	if err != nil {
		return 0, err
	}
	members, err := b.cluster.describeMembers(ctx, p.queue.group)
	if err != nil {
		return 0, err
	}
	var requests []*kgo.Record
	unparked := map[string]bool{} // by position
	for _, w := range p.chosen {
		requests = append(requests, w.parkRequest())
		unparked[w.position] = true
	}
	if err := b.producer.sendAll(requests); err != nil {
		return 0, err
	}
	p.found.Pending = len(requests)
	next := logs[replayPartition].to
	for began := time.Now(); len(members) > 0 && p.found.Pending > 0 && time.Since(began) < ownerWait && wait.Sleep(ctx, ownerPoll); {
		waiting, err := b.findInPlace(ctx, b.names.topic(p.queue, holdTopic)) // first, since the copy precedes the commit
		if err == nil {
			err = b.logs.readToEnd(ctx, logs[replayPartition], &next, func(r *kgo.Record) {
				position, _ := lastHeader(r.Headers, HeaderPosition)
				delete(unparked, string(position))
			})
		}
		if err != nil {
			return parked, err
		}
		parked = len(requests) - len(unparked)
		p.found.Pending = len(slices.DeleteFunc(waiting, func(w waitingInPlace) bool { return !unparked[w.position] }))
	}
	return parked, ctx.Err()
}
