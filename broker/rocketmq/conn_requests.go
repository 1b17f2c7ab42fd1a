package rocketmq

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"time"
)

// The basic requests. They have the shape of RocketMQ's gRPC API: receive, acknowledge, change the invisible time,
// send.

// receiptHandle identifies a popped message to its broker.
type receiptHandle struct {
	topic       string // that it was read from: the source, or the group's retry topic
	queue       int
	offset      int64
	start       int64 // of the pop that fetched it
	popTime     int64 // when, by the broker's clock, in ms
	invisible   int64 // in ms
	reviveQueue int
	retry       string // the broker's code for the topic
	broker      string
}

// encode is the form in which the broker reads it.
func (h receiptHandle) encode() string {
	return fmt.Sprintf("%d %d %d %d %s %s %d %d", h.start, h.popTime, h.invisible, h.reviveQueue, h.retry, h.broker, h.queue, h.offset)
}

func (h receiptHandle) fields(group string) map[string]string {
	return map[string]string{
		"consumerGroup": group, "topic": h.topic, "queueId": strconv.Itoa(h.queue),
		"offset": formatInt(h.offset), "extraInfo": h.encode(),
	}
}

func formatInt(n int64) string { return strconv.FormatInt(n, 10) }

// pop takes up to n messages of a group, and waits at the broker for the
// first.
func (c *conn) pop(s source, n int, lease, wait time.Duration, done func(*command, error)) {
	c.invokeAsync(command{code: reqPop, fields: map[string]string{
		"consumerGroup": s.group, "topic": s.topic, "queueId": "-1", "maxMsgNums": strconv.Itoa(n),
		"invisibleTime": formatInt(lease.Milliseconds()), "pollTime": formatInt(wait.Milliseconds()),
		"bornTime": formatInt(time.Now().UnixMilli()), "initMode": "0", "order": "false",
	}}, wait+c.callTimeout, done)
}

// popSync is the blocking form of pop.
func (c *conn) popSync(s source, n int, lease, wait time.Duration) (answer *command, err error) {
	ended := make(chan struct{})
	c.pop(s, n, lease, wait, func(a *command, failed error) {
		answer = a
		err = failed
		close(ended)
	})
	<-ended
	return answer, err
}

func (c *conn) ack(h receiptHandle, group string, done func(error)) {
	c.invokeAsync(command{code: reqAck, fields: h.fields(group)}, ackTimeout, func(_ *command, err error) { done(err) })
}

// changeInvisibleTime makes the message invisible for d, unless a later request changes that. The handle it returns replaces h.
func (c *conn) changeInvisibleTime(h receiptHandle, group string, d time.Duration, done func(receiptHandle, error)) {
	fields := h.fields(group)
	fields["invisibleTime"] = formatInt(d.Milliseconds())
	c.invokeAsync(command{code: reqChangeInvisibleTime, fields: fields}, ackTimeout, func(a *command, err error) {
		if err != nil {
			done(h, err)
			return
		}
		popped, errPopped := strconv.ParseInt(a.fields["popTime"], 10, 64)
		invisible, errInvisible := strconv.ParseInt(a.fields["invisibleTime"], 10, 64)
		revive, errRevive := strconv.Atoi(a.fields["reviveQid"])
		if errPopped != nil || errInvisible != nil || errRevive != nil {
			done(h, fmt.Errorf("rocketmq: %s: the answer has no new handle", c.addr))
			return
		}
		h.popTime = popped
		h.invisible = invisible
		h.reviveQueue = revive
		h.start = h.offset
		done(h, nil)
	})
}

// send stores a message in a queue of a topic.
func (c *conn) send(m outgoing, topic string, queue int, done func(*command, error)) {
	c.invokeAsync(command{code: reqSend, body: m.body, fields: map[string]string{
		"producerGroup": producerGroup, "topic": topic, "defaultTopic": "TBW102", "defaultTopicQueueNums": "1",
		"queueId": strconv.Itoa(queue), "sysFlag": strconv.Itoa(m.sysFlag), "bornTimestamp": formatInt(m.born),
		"flag": strconv.Itoa(m.flag), "properties": m.properties.encode(), "reconsumeTimes": "0", "unitMode": "false", "batch": "false",
	}}, c.callTimeout, done)
}

// producerGroup is a name that brokers show beside what we send.
const producerGroup = "holdfast"

// maxPullBatch is the most messages that a broker gives for one pull.
const maxPullBatch = 32

// pullRequest lets the broker wait for a first message, unless wait is 0.
func pullRequest(topic string, queue int, offset int64, n int, wait time.Duration) command {
	const mayWait, hasSubscription = 2, 4
	flags := hasSubscription
	if wait > 0 {
		flags |= mayWait
	}
	return command{code: reqPull, fields: map[string]string{
		"consumerGroup": toolsGroup, "topic": topic, "queueId": strconv.Itoa(queue), "queueOffset": formatInt(offset),
		"maxMsgNums": strconv.Itoa(n), "sysFlag": strconv.Itoa(flags), "commitOffset": "0", "suspendTimeoutMillis": formatInt(wait.Milliseconds()),
		"subscription": "*", "subVersion": "0", "expressionType": "TAG",
	}}
}

// pull reads up to n messages by their offset, and changes nothing.
func (c *conn) pull(ctx context.Context, topic string, queue int, offset int64, n int) (list []record, next int64, err error) {
	a, err := c.invoke(ctx, pullRequest(topic, queue, offset, n, 0))
	switch codeOf(err) {
	case codeNotFound, codeRetryAtOnce, codeOffsetMoved:
		err = nil // and the next offset says where to go on
	}
	if err != nil {
		return nil, 0, err
	}
	if next, err = strconv.ParseInt(a.fields["nextBeginOffset"], 10, 64); err != nil {
		return nil, 0, fmt.Errorf("rocketmq: %s: the answer to a pull has no next offset", c.addr)
	}
	if a.code == codeSuccess {
		list, err = readRecords(a.body)
	}
	return list, next, err
}

// toolsGroup is a group that every broker has, for tools.
const toolsGroup = "TOOLS_CONSUMER"

// offset asks for one of a queue's ends.
func (c *conn) offset(ctx context.Context, ask int, topic string, queue int) (int64, error) {
	a, err := c.invoke(ctx, command{code: ask, fields: map[string]string{"topic": topic, "queueId": strconv.Itoa(queue)}})
	if err != nil {
		return 0, err
	}
	return strconv.ParseInt(a.fields["offset"], 10, 64)
}

// committedOffset is the first offset that a group was not given yet.
func (c *conn) committedOffset(ctx context.Context, group, topic string, queue int) (int64, error) {
	a, err := c.invoke(ctx, command{code: reqConsumerOffset, fields: map[string]string{
		"consumerGroup": group, "topic": topic, "queueId": strconv.Itoa(queue), "setZeroIfNotFound": "false",
	}})
	if codeOf(err) == codeNoOffset { // it was given none
		return c.offset(ctx, reqMinOffset, topic, queue)
	}
	if err != nil {
		return 0, err
	}
	return strconv.ParseInt(a.fields["offset"], 10, 64)
}

// topicQueues is how many queues a topic has here.
func (c *conn) topicQueues(ctx context.Context, topic string) (int, error) {
	a, err := c.invoke(ctx, command{code: reqTopicConfig, fields: map[string]string{"topic": topic, "lo": "false"}})
	if err != nil {
		return 0, err
	}
	var conf struct {
		ReadQueueNums int `json:"readQueueNums"`
	}
	return conf.ReadQueueNums, json.Unmarshal(a.body, &conf)
}

func (c *conn) createTopic(ctx context.Context, topic string, queues int) error {
	_, err := c.invoke(ctx, command{code: reqCreateTopic, fields: map[string]string{
		"topic": topic, "defaultTopic": "TBW102", "readQueueNums": strconv.Itoa(queues), "writeQueueNums": strconv.Itoa(queues), "perm": "6",
		"topicFilterType": "SINGLE_TAG", "topicSysFlag": "0", "order": "false",
	}})
	return err
}

func (c *conn) findGroup(ctx context.Context, group string) error {
	_, err := c.invoke(ctx, command{code: reqGroupConfig, fields: map[string]string{"group": group}})
	return err
}

func (c *conn) createGroup(ctx context.Context, group string, mayConsume bool) error {
	body, err := json.Marshal(map[string]any{"groupName": group, "consumeEnable": mayConsume})
	if err != nil {
		return err
	}
	_, err = c.invoke(ctx, command{code: reqCreateGroup, body: body})
	return err
}
