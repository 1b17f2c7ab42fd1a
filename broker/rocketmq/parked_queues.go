package rocketmq

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

// FindParkedQueues is for Holdfast's own check before it prunes an inbox.
func (b *Broker) FindParkedQueues(ctx context.Context, queue string) (optional.ParkedQueues, error) {
	found, err := optional.FindOwnParkedQueue(ctx, b, queue)
	s, invalid := parseSource(queue)
	if err != nil || invalid != nil {
		return found, err
	}
	topics, err := b.cluster.listTopics(ctx)
	for _, topic := range topics {
		other, is := namespaceThatParksIn(topic, s)
		if !is || other == b.names {
			continue
		}
		depth, failed := b.Depth(ctx, topic) // it includes what that namespace has removed, until retention deletes it
		empty := failed == nil && depth.Empty() && !slices.Contains(topics, other.drainMarker(topic))
		found.Others = append(found.Others, optional.OtherParkedQueue{Name: topic, Namespace: other.ns, Empty: empty})
	}
	return found, err
}

func namespaceThatParksIn(topic string, s source) (names, bool) {
	for i := range topic {
		if n := (names{topic[:i]}); strings.HasPrefix(topic[i:], "_parked_") && n.parked(s) == topic {
			return n, true
		}
	}
	return names{}, false
}

func (c *cluster) listTopics(ctx context.Context) ([]string, error) {
	body, err := c.queryNameServers(ctx, "list the topics", command{code: reqTopicList})
	if err != nil {
		return nil, err
	}
	var answer struct {
		Topics []string `json:"topicList"`
	}
	if err := json.Unmarshal(body, &answer); err != nil {
		return nil, fmt.Errorf("rocketmq: the list of topics cannot be read: %w: %w", broker.ErrUnreachable, err)
	}
	return answer.Topics, nil
}
