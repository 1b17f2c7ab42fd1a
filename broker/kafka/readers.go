package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
)

// This file finds out which groups read a topic, and describes them.

// readerIndex says which groups read each topic. Kafka can only be asked the other way round.
type readerIndex struct {
	cluster *cluster

	mu      sync.Mutex
	readAt  time.Time
	byTopic map[string][]string
	err     error // why byTopic may lack groups
}

// otherGroups returns the sorted groups, other than own, that read any of the topics, as of at most a minute ago. With
// an error there may be more.
func (x *readerIndex) otherGroups(ctx context.Context, own string, topics ...string) (groups []string, err error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if time.Since(x.readAt) > time.Minute {
		x.read(ctx)
	}
	for _, topic := range topics {
		groups = append(groups, x.byTopic[topic]...)
	}
	slices.Sort(groups)
	return slices.DeleteFunc(slices.Compact(groups), func(group string) bool { return group == own }), x.err
}

func (x *readerIndex) read(ctx context.Context) {
	readers, err := x.cluster.allReaders(ctx)
	x.readAt = time.Now()
	x.err = err
	x.byTopic = map[string][]string{}
	for group, r := range readers {
		for _, topic := range r.topics() {
			x.byTopic[topic] = append(x.byTopic[topic], group)
		}
	}
}

// otherReaders returns a sentence for an operator that says which other groups would get the records that are replayed
// to the topic of src. See [broker.Depth].Fanout.
func (x *readerIndex) otherReaders(ctx context.Context, src source) string {
	others, err := x.otherGroups(ctx, src.group, src.topic)
	text := "copies go to topic " + src.topic + ", so every group that reads it gets them"
	switch {
	case len(others) > 0:
		return text + ", including " + nameGroups(others)
	case err != nil:
		return text + ". Holdfast could not look for other groups"
	}
	return text + ". This user sees no other group"
}

// beforeStartAdvice returns sentences about the other groups of the topics, to be shown before any advice on where a
// new group should start. A service that has the wrong name for its group would repeat or skip records by following
// that advice.
func (x *readerIndex) beforeStartAdvice(ctx context.Context, own string, topics []string) string {
	others, err := x.otherGroups(ctx, own, topics...)
	var similar, rest []string // similar names come first: a framework may add to the configured name, as NestJS does
	for _, group := range slices.DeleteFunc(others, isConsoleGroup) {
		if strings.Contains(group, own) {
			similar = append(similar, group)
		} else {
			rest = append(rest, group)
		}
	}
	var sentences []string
	if groups := slices.Concat(similar, rest); len(groups) > 0 {
		sentences = append(sentences, "These groups have offsets or members there: "+nameGroups(groups)+". If one is this service's, use that name to go on where it stopped.")
	}
	if err != nil {
		sentences = append(sentences, fmt.Sprintf("Holdfast could not look at all other groups (%v), so check the group's name first.", err))
	}
	if sentences == nil {
		return "This user sees no other group with offsets there, but Kafka hides groups that it may not describe."
	}
	return strings.Join(sentences, " ")
}

func nameGroups(groups []string) string {
	const maxNames = 20
	var names []string
	for _, group := range groups[:min(len(groups), maxNames)] {
		names = append(names, fmt.Sprintf("%.100q", group))
	}
	if len(groups) > maxNames {
		names = append(names, fmt.Sprint("and ", len(groups)-maxNames, " more"))
	}
	return strings.Join(names, ", ")
}

// reader is a consumer group or a share group, which is Kafka's newer kind, whose members share partitions.
type reader struct {
	members groupMembers
	commits kadm.OffsetResponses // of a share group, its start offsets
	share   bool
}

// topics returns what the group reads. Commits alone miss a group that has settled nothing yet, and subscriptions alone
// miss one that is stopped.
func (r reader) topics() []string {
	topics := slices.Collect(maps.Keys(r.commits))
	for _, m := range r.members {
		topics = append(topics, m.topics...)
	}
	slices.Sort(topics)
	return slices.Compact(topics)
}

// hasPositionsIn reports whether the group will get each new record of a topic, even if it is set to start at the
// latest offset. That holds if it has a commit on each partition, or a member who is reading it.
func (r reader) hasPositionsIn(topic topicInfo) bool {
	for _, p := range topic.partitions {
		_, committed := r.commits.Lookup(topic.name, p.Partition)
		if !committed && r.members.ownerOf(partitionID{topic.name, p.Partition}) == "" {
			return false
		}
	}
	return true
}

// allReaders describes each group that this user may describe. With an error it returns what it has read.
func (c *cluster) allReaders(ctx context.Context) (map[string]reader, error) {
	groups, listErr := c.listGroups(ctx)
	commits, err := c.commitsOf(ctx, groups)
	err = cmp.Or(listErr, err)
	ctx, cancel := c.callContext(ctx)
	defer cancel()
	readers := map[string]reader{}
	slots := make(chan struct{}, surveyConcurrency)
	var mu sync.Mutex
	var running sync.WaitGroup
	for name, group := range groups {
		slots <- struct{}{}
		running.Go(func() {
			r := reader{commits: commits[name]}
			var failed error
			if group.ProtocolType == "share" {
				r, failed = c.describeShareGroup(ctx, name)
			} else if group.State != "Empty" { // an empty group has no members to ask for
				r.members, failed = c.describeMembers(ctx, name)
			}
			<-slots
			mu.Lock()
			defer mu.Unlock()
			readers[name] = r
			if !isMissingOrDenied(failed) { // a group may vanish after the listing, or be hidden from this user
				err = cmp.Or(err, failed)
			}
		})
	}
	running.Wait()
	return readers, err
}

// describeReader describes one group of either kind. One that does not exist reads nothing.
func (c *cluster) describeReader(ctx context.Context, group string) (r reader, err error) {
	r.commits, err = c.groupOffsets(ctx, group)
	if err != nil {
		return r, err
	}
	r.members, err = c.describeMembers(ctx, group)
	if err != nil || len(r.commits)+len(r.members) > 0 {
		return r, err
	}
	// As a consumer group it has nothing, so it may be a share group. Look up its type first, because an older broker
	// would not understand a request about share groups.
	groups, err := c.listGroups(ctx)
	if groups[group].ProtocolType != "share" {
		return r, err
	}
	return c.describeShareGroup(ctx, group)
}

func (c *cluster) describeShareGroup(ctx context.Context, group string) (reader, error) {
	ctx, cancel := c.callContext(ctx)
	defer cancel()
	r := reader{share: true, commits: kadm.OffsetResponses{}}
	described, err := c.admin.DescribeShareGroups(ctx, group)
	for _, m := range described[group].Members {
		member := memberInfo{id: m.MemberID, client: newClientName(m.ClientID, m.ClientHost), topics: m.SubscribedTopicNames, assigned: map[string][]int32{}}
		m.Assignment.EachPartitions(func(topic string, partitions []int32) { member.assigned[topic] = partitions })
		r.members = append(r.members, member)
	}
	offsets, offsetsErr := c.admin.DescribeShareGroupOffsets(ctx, group)
	offsets[group].Offsets.Each(func(o kadm.ShareOffset) {
		if o.Err == nil && o.StartOffset >= 0 { // a negative offset means none
			r.commits.Add(kadm.OffsetResponse{Offset: kadm.Offset{Topic: o.Topic, Partition: o.Partition, At: o.StartOffset}})
		} else if !errors.Is(o.Err, kerr.UnknownTopicOrPartition) { // a topic that is gone is no error
			offsetsErr = cmp.Or(offsetsErr, o.Err)
		}
	})
	return r, classify(fmt.Sprintf("describe share group %.100q", group), cmp.Or(err, described[group].Err, offsetsErr, offsets[group].Err))
}

// describeQueue finds the topics and offsets of a queue (TOPIC/GROUP) for an operator. A group without offsets may be a
// typing error, so describeSource, which serves consumers, refuses it by default. describeQueue also accepts it if it
// subscribes to the topic, or if its consumers have left before their first commit.
func (c *cluster) describeQueue(ctx context.Context, src source) (sourceInfo, error) {
	found, err := c.lookUpSource(ctx, src)
	if err != nil || slices.ContainsFunc(found.topicNames(), found.hasCommits) {
		return found, err
	}
	group, err := c.describeReader(ctx, src.group)
	if err != nil && !isMissingOrDenied(err) {
		return found, err
	}
	if len(group.topics()) == 0 && c.hasHadConsumers(ctx, src.group) { // its consumers have left before their first commit
		return found, nil
	}
	if !slices.Contains(group.topics(), src.topic) { // it does not read the topic, so it counts as a new group
		return found, c.checkHasStart(ctx, found) // fails unless something says where such a group starts
	}
	found.commits = group.commits // a share group has offsets that lookUpSource does not see
	found.subscriber = &group
	return found, nil
}
