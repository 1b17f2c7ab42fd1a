package kafka

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/declarelog"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

var _ optional.StartChecker = (*Broker)(nil)

// CheckStart is for holdfast consume --check. It takes the steps of a start, but changes no topic and joins no group.
func (b *Broker) CheckStart(ctx context.Context, sub broker.Subscription, declaration *broker.Declaration) (warnings []string, err error) {
	src, err := parseSource(sub.Queue)
	if err != nil {
		return nil, err
	}
	if declaration != nil {
		warn := func(text string) { warnings = append(warnings, text) }
		exist, err := b.checkDeclare(declarelog.With(ctx, declarelog.Log{Created: warn, Warning: warn}), src, *declaration)
		if err != nil {
			return nil, err
		}
		if !exist {
			return nil, b.checkJoinAndWrites(ctx, src.group)
		}
	}
	delays := len(slices.Compact(slices.Sorted(slices.Values(sub.Rungs))))
	topology, err := b.prepareQueue(ctx, src, delays, validateOnly)
	if err != nil {
		return nil, err
	}
	return append(warnings, topology.warnings...), b.checkJoinAndWrites(ctx, src.group)
}

func (b *Broker) checkJoinAndWrites(ctx context.Context, group string) error {
	return errors.Join(b.checkJoin(ctx, group), b.cluster.checkIdempotentWrites(ctx))
}

// checkDeclare reports whether all topics of src exist already.
func (b *Broker) checkDeclare(ctx context.Context, src source, d broker.Declaration) (exist bool, err error) {
	if err := checkDeclaration(src, d); err != nil {
		return false, err
	}
	var specs []topicSpec
	for _, topic := range src.listed() {
		specs = append(specs, topicSpec{name: topic, partitions: defaultPartitions})
	}
	if len(specs) > 0 {
		_, missing, err := b.cluster.findTopics(ctx, specs)
		if err != nil {
			return false, err
		}
		if len(missing) > 0 {
			return false, b.cluster.createTopics(ctx, missing, validateOnly)
		}
	}
	starts, err := b.firstOffsets(ctx, src)
	if len(starts) > 0 {
		b.cluster.declared.Store(src, true)
	}
	return true, err
}

// checkJoin takes the first step of a join, which starts no rebalance. The coordinator checks the grant, the timeout and
// the assignor, in that order. An accepted step makes the next rebalance wait for us, so we offer an assignor that it
// refuses, unless ours is in doubt.
func (b *Broker) checkJoin(ctx context.Context, group string) error {
	if b.conf.Assignor == AssignorServer {
		return nil
	}
	found, err := b.cluster.describeGroup(ctx, group)
	if err != nil {
		return err
	}
	req := kmsg.NewPtrJoinGroupRequest()
	req.Group = group
	req.SessionTimeoutMillis = int32(b.conf.SessionTimeout / time.Millisecond)
	req.RebalanceTimeoutMillis = req.SessionTimeoutMillis
	req.ProtocolType = "consumer"
	ours := protocolNames[found.assignorToOffer(b.conf.Assignor)]
	if found.protocol != "" && found.protocol != ours {
		req.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: ours}}
	}
	ctx, cancel := b.cluster.callContext(ctx)
	defer cancel()
	resp, err := req.RequestWith(ctx, b.cluster.client)
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	if err == nil || errors.Is(err, kerr.MemberIDRequired) || req.Protocols == nil && errors.Is(err, kerr.InconsistentGroupProtocol) {
		return nil
	}
	return explainGroup(group, err)
}
