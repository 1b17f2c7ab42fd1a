package kafka

// This section parks the chosen records: it copies them to the queue's parked topic, and then commits past them for the
// stopped group.

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// rejoinWait is how long a commit waits for a consumer that has come back during the copies.
const rejoinWait = 2 * time.Minute

// recordParker parks the chosen records. In each partition they follow the group's commit without a gap.
type recordParker struct {
	broker  *Broker
	group   sourceInfo
	chosen  []queues.Suspect
	records map[string]waitingRecord
}

func (p *recordParker) isGroupEmpty(ctx context.Context) (bool, error) {
	members, err := p.broker.cluster.describeMembers(ctx, p.group.group)
	return len(members) == 0, err
}

// prepareTopic creates and checks the parked topic. It makes no retry topic, because replays would then go there, and
// the group's client does not read it.
func (p *recordParker) prepareTopic(ctx context.Context, mode changeMode) error {
	s := &queueSetup{broker: p.broker, mode: mode, needs: p.broker.cluster.needsOf(ctx, p.group)}
	spec := p.broker.names.ownTopics(p.group.source, s.needs, 0)[slices.Index(ownKinds, parkedTopic)] // the number of delays matters only for a retry topic
	infos, err := s.ensureTopics(ctx, []topicSpec{spec})
	if err != nil || infos[0].err != nil { // a missing topic was only validated
		return err
	}
	s.own = map[topicKind]topicInfo{parkedTopic: infos[0]}
	return cmp.Or(infos[0].checkGranted(kmsg.ACLOperationWrite), s.checkSettings(ctx, parkedTopic, spec))
}

// park copies the records, with the failure headers from captureOf, and commits past them. It returns how many it has
// parked.
func (p *recordParker) park(ctx context.Context, captureOf func(queues.Suspect) *broker.Capture) (int, error) {
	if err := p.prepareTopic(ctx, forReal); err != nil {
		return 0, err
	}
	var copies []*kgo.Record
	var next kadm.Offsets
	for _, m := range p.chosen {
		r := p.records[m.ID]
		// The copy goes to the parked topic's only partition, without a delay.
		failed := readRecord(r.Record, appTopic).withCapture(captureOf(m))
		out := failed.wrapped(p.broker.names.topic(p.group.source, parkedTopic), 0, 0)
		out.Key = []byte(positionOf(r.Record)) // a second try replaces the copy of one that was killed
		copies = append(copies, out)
		next.AddOffset(r.Topic, r.Partition, r.Offset+1, noLeaderEpoch)
	}
	if err := p.broker.producer.sendAll(copies); err != nil {
		return 0, err
	}
	err := p.commit(ctx, next)
	for began := time.Now(); groupHasMembers(err) && time.Since(began) < rejoinWait && wait.Sleep(ctx, 100*time.Millisecond); {
		err = p.commit(ctx, next)
	}
	if err != nil {
		return 0, classify(fmt.Sprintf("the copies are parked, but group %q may not be past them. Stop its consumers, and look again", p.group.group), err)
	}
	return len(copies), nil
}

// commit sets the group's offsets to next, unless they have moved back, or beyond next, since the search. It evicts
// nobody: Kafka refuses it while the group has members.
func (p *recordParker) commit(ctx context.Context, next kadm.Offsets) error {
	c := p.broker.cluster
	commits, err := c.groupOffsets(ctx, p.group.group)
	if err != nil {
		return err
	}
	for _, o := range next.Sorted() {
		before, _ := p.group.commits.Lookup(o.Topic, o.Partition)
		now, _ := commits.Lookup(o.Topic, o.Partition)
		if now.At < before.At || now.At > o.At {
			return fmt.Errorf("%w: partition %d has moved to offset %d meanwhile", broker.ErrDetached, o.Partition, now.At)
		}
	}
	ctx, cancel := c.callContext(ctx)
	defer cancel()
	results, err := c.admin.CommitOffsets(ctx, p.group.group, next)
	return cmp.Or(err, results.Error())
}
