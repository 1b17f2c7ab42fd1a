package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/wait"
)

var _ broker.Declarer = (*Broker)(nil)

// defaultPartitions leaves the number of partitions to the cluster's num.partitions.
const defaultPartitions = -1

// Declare implements [broker.Declarer]. A new topic has the cluster's default settings. A new group starts at the first
// record, unless Config.Start says otherwise. A group gets all records of its topic, so a binding whose key selects only
// some is refused with [broker.ErrConfig].
func (b *Broker) Declare(ctx context.Context, queue string, d broker.Declaration) error {
	if queue == "" {
		for _, binding := range d.Bindings {
			if _, err := b.cluster.declareTopic(ctx, binding.Exchange); err != nil {
				return err
			}
		}
		return nil
	}
	src, err := parseSource(queue)
	if err != nil {
		return err
	}
	if err := checkDeclaration(src, d); err != nil {
		return fmt.Errorf("%w: kafka: %w", broker.ErrConfig, err)
	}
	info, err := b.cluster.declareTopic(ctx, src.topic)
	if err != nil {
		return err
	}
	return b.declareGroup(ctx, sourceInfo{source: src, info: info})
}

func checkDeclaration(src source, d broker.Declaration) error {
	if len(d.Arguments) > 0 {
		return errors.New("only RabbitMQ's queues have a type or arguments")
	}
	wholeTopic := []string{"", "#", ">"}
	for _, b := range d.Bindings {
		switch {
		case b.Exchange != "" && b.Exchange != src.topic:
			return fmt.Errorf("queue %v can only be bound to its own topic, not to %.100q", src, b.Exchange)
		case len(b.Arguments) > 0:
			return errors.New("only RabbitMQ's bindings have arguments")
		case !slices.Contains(wholeTopic, strings.TrimPrefix(b.Key, src.topic+".")):
			return fmt.Errorf("a group gets all records of its topic, not only %.100q: bind the key #, and tell messages apart by their type", b.Key)
		}
	}
	return nil
}

func (c *cluster) declareTopic(ctx context.Context, topic string) (topicInfo, error) {
	if !validTopic(topic) || c.names.kindOf(topic) != foreignTopic { // the driver's own topics need their settings
		return topicInfo{}, fmt.Errorf("%w: kafka: %.100q is not a valid name for a service's topic", broker.ErrConfig, topic)
	}
	infos, err := c.ensureTopics(ctx, topicSpec{name: topic, partitions: defaultPartitions})
	if err != nil {
		return topicInfo{}, err
	}
	return infos[0], nil
}

// declareGroup commits the first offsets of a group, so that other processes find the queue too.
func (b *Broker) declareGroup(ctx context.Context, src sourceInfo) error {
	ctx, cancel := b.cluster.callContext(ctx)
	defer cancel()
	for tries := 0; ; tries++ {
		err := b.commitFirstOffsets(ctx, src)
		// Not every broker knows a new topic at once.
		if !errors.Is(err, broker.ErrMissing) && !kerr.IsRetriable(err) || !wait.Sleep(ctx, backoff(tries)) {
			return err
		}
	}
}

func (b *Broker) commitFirstOffsets(ctx context.Context, src sourceInfo) error {
	commits, err := b.cluster.groupOffsets(ctx, src.group)
	if err != nil || len(commits[src.topic]) > 0 {
		return err
	}
	if expired, err := b.offsetsExpired(ctx, src.source); err != nil || expired {
		return err // only Config.Start may say whether to repeat the records or to skip them
	}
	start, err := b.startOffsets(ctx, src)
	if err != nil {
		return err
	}
	var offsets kadm.Offsets
	for partition, at := range start {
		offsets.AddOffset(src.topic, partition, at, -1)
	}
	results, err := b.cluster.admin.CommitOffsets(ctx, src.group, offsets)
	err = cmp.Or(err, results.Error())
	// Only a member may commit for a group that has members. One of them was faster, or they read other topics.
	if isAny(err, kerr.UnknownMemberID, kerr.IllegalGeneration, kerr.RebalanceInProgress) {
		b.cluster.declared.Store(src.source, true)
		return nil
	}
	return classify(fmt.Sprintf("create group %q", src.group), err)
}

// offsetsExpired reports whether a group without offsets may have handled some of its topic's records.
func (b *Broker) offsetsExpired(ctx context.Context, src source) (bool, error) {
	_, err := b.cluster.describeTopic(ctx, b.names.topic(src, parkedTopic))
	if errors.Is(err, broker.ErrMissing) || isDenied(err) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	logs, err := b.logs.list(ctx, src.topic)
	for _, p := range logs {
		if p.to > p.from {
			return true, err
		}
	}
	return false, err
}
