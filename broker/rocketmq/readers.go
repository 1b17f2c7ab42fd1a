package rocketmq

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"
)

// consumeTypePop is how Holdfast's consumers describe themselves.
const consumeTypePop = "CONSUME_POP"

// groupReaders describes the clients of a group.
type groupReaders struct {
	clients map[string]bool // by their ids: each is connected to every broker
	popping bool

	// The group has an offset on the retry topic of push consumers, or on that of clients that pop.
	hasPushed, hasPopped bool
}

func (b *Broker) describeReaders(ctx context.Context, s source) (groupReaders, error) {
	r := groupReaders{clients: map[string]bool{}}
	nodes, _, err := b.cluster.nodes(ctx, s.topic)
	if err != nil {
		return r, err
	}
	for _, at := range nodes {
		if err := r.addClients(ctx, at.conn, s.group); err != nil {
			return r, classify("count the consumers of group "+s.group, err)
		}
		if !r.popping && at.conn.hasOffset(ctx, s.group, retryPrefix+s.group) {
			r.hasPushed = true
			r.hasPopped = r.hasPopped || at.conn.hasOffset(ctx, s.group, s.retryTopicV1()) || at.conn.hasOffset(ctx, s.group, s.retryTopicV2())
		}
	}
	return r, nil
}

func (r *groupReaders) addClients(ctx context.Context, c *conn, group string) error {
	a, err := c.invoke(ctx, command{code: reqConnections, fields: map[string]string{"consumerGroup": group}})
	if codeOf(err) == codeNotOnline {
		return nil
	}
	if err != nil {
		return err
	}
	var list struct {
		ConsumeType   string `json:"consumeType"`
		ConnectionSet []struct {
			ClientID string `json:"clientId"`
		} `json:"connectionSet"`
	}
	if err := json.Unmarshal(a.body, &list); err != nil {
		return err
	}
	for _, client := range list.ConnectionSet {
		r.clients[client.ClientID] = true
		r.popping = r.popping || list.ConsumeType == consumeTypePop
	}
	return nil
}

// hasOffset is false if the broker does not say. An operator is then still warned of the detour.
func (c *conn) hasOffset(ctx context.Context, group, topic string) bool {
	a, err := c.invoke(ctx, command{code: reqConsumerOffset, fields: map[string]string{
		"consumerGroup": group, "topic": topic, "queueId": "0", "setZeroIfNotFound": "false",
	}})
	if err != nil {
		return false
	}
	offset, err := strconv.ParseInt(a.fields["offset"], 10, 64)
	return err == nil && offset >= 0
}

// unread is [broker.Depth].Unread. A stopped group that has used both kinds of client has probably moved to Holdfast.
func (r *groupReaders) unread(s source) string {
	if r.popping || !r.hasPushed || len(r.clients) == 0 && r.hasPopped {
		return ""
	}
	return fmt.Sprintf("group %s uses a push consumer, which does not read Holdfast's copies. "+
		"Start a consumer of Holdfast, or replay with --to-queue %s, which reaches every group", s.group, s.topic)
}
