package kafka

// A group that uses another client reads none of Holdfast's topics, and a copy in its source topic would reach every
// group. So its service may also subscribe to a replay topic, TOPIC.replay.GROUP. The service owns that topic, which
// has plain records.

import (
	"context"
	"errors"
	"fmt"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
)

func (s source) replayTopic() string { return queuename.ReplayTopic(s.String()) }

// isReplayTopic reports whether s.topic is named like a replay topic of s.group.
func (s source) isReplayTopic() bool { return queuename.WithoutReplayTopic(s.String()) != s.String() }

// replayRoute says how copies reach a group that uses another client. The zero value means through its source topic.
type replayRoute struct {
	topic  string
	unread string // why a copy in topic might never be read, or ""
}

// findReplayRoute chooses the replay topic if that exists, unless the group runs without it. It does not fall back to
// the source while the group is stopped, because other groups would repeat their work. If ACLs hide the topic, only a
// member's subscription shows that it exists.
func (c *cluster) findReplayRoute(ctx context.Context, src source) (replayRoute, error) {
	topic := src.replayTopic()
	if !validTopic(topic) {
		return replayRoute{}, nil
	}
	info, topicErr := c.describeTopic(ctx, topic)
	if topicErr != nil && !errors.Is(topicErr, broker.ErrPermission) {
		return replayRoute{}, ignoreMissing(topicErr)
	}
	group, err := c.describeReader(ctx, src.group)
	if err != nil {
		return replayRoute{}, err
	}
	route := replayRoute{topic: topic}
	subscribed := group.members.include(topic)
	switch {
	case !subscribed && (topicErr != nil || group.members.include(src.topic)): // nothing shows that it exists, or the group runs without it
		return replayRoute{}, nil
	case topicErr != nil: // the group reads it, but ACLs hide it
		route.unread = "this user may not describe its replay topic. Grant Read and Write on topic " + topic
	case !group.hasPositionsIn(info):
		route.unread = fmt.Sprintf("group %q is not reading its replay topic %s now, and has no offsets there, so it might skip a copy. "+
			"Start its service, or wait until that has joined", src.group, topic)
	}
	return route, nil
}

// topicForOtherClient returns the topic that takes the copies for a group without Holdfast.
func (c *cluster) topicForOtherClient(ctx context.Context, src source) (string, error) {
	if err := c.checkOtherClient(ctx, src); err != nil {
		return "", err
	}
	switch route, err := c.findReplayRoute(ctx, src); {
	case route.unread != "":
		return "", fmt.Errorf("kafka: %s: %w", route.unread, broker.ErrUnrouted)
	case route.topic != "":
		return route.topic, nil
	default:
		return src.topic, err
	}
}

// addReplayTopic sets q.replay, and adds the copies that wait in the replay topic to q. A replay topic is only for a
// group on a single topic that has none of Holdfast's retry topics.
func (b *Broker) addReplayTopic(ctx context.Context, q *backlog) (err error) {
	if q.hasRetryTopic || q.group.isMultiTopic() {
		return nil
	}
	q.replay, err = b.cluster.findReplayRoute(ctx, q.group.source)
	topic := q.group.replayTopic()
	unused := q.replay.topic == "" && !q.group.hasCommits(topic)
	if err != nil || unused {
		return err
	}
	logs, err := b.logs.list(ctx, topic)
	if isMissingOrDenied(err) {
		return nil
	}
	for _, p := range logs {
		q.applyLedger(p)
	}
	q.logs = append(q.logs, logs...)
	return err
}

// fanout returns a sentence for an operator about the other groups that would get the copies on route. It returns ""
// for a replay topic that no other group is seen to read. See [broker.Depth].Fanout.
func (x *readerIndex) fanout(ctx context.Context, src source, route replayRoute) string {
	if route.topic == "" {
		return x.otherReaders(ctx, src) + replayTopicAdvice(src)
	}
	if others, err := x.otherGroups(ctx, src.group, route.topic); len(others) == 0 && err == nil {
		return ""
	}
	return x.otherReaders(ctx, source{route.topic, src.group})
}

func replayTopicAdvice(src source) string {
	if !validTopic(src.replayTopic()) || src.isReplayTopic() {
		return ""
	}
	return fmt.Sprintf(". To reach only this group, create the replay topic %s, and let its consumers subscribe to that too", src.replayTopic())
}
