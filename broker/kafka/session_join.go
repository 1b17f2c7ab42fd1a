package kafka

// This file has a session's life in its consumer group: joining, rebalances and leaving. The members read the
// application's topics, and also the driver's retry and hold topics. On the driver's topics, each commit of a member
// has a ledger in its metadata, even an empty one. So a commit without one is somebody else's.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
)

// prepareJoin chooses the assignor (the rule by which the group divides its partitions), and undoes a reset of the
// offsets. It runs just before the session joins, which may be long after the session was opened.
func (s *session) prepareJoin(ctx context.Context) error {
	group, err := s.broker.cluster.describeGroup(ctx, s.topology.group)
	if err != nil {
		return err
	}
	s.member.assignor = group.assignorToOffer(s.broker.conf.Assignor)
	s.member.guessedAssignor = s.broker.conf.Assignor == "" && group.protocol == "" // so it offers the default
	// Kafka refuses a reset while the group has members. An earlier reset was for the first of them to undo.
	if len(group.members) > 0 {
		return nil
	}
	return s.undoReset(ctx)
}

// undoReset moves the group back to the start of the driver's topics, if somebody else has set their offsets.
// kafka-consumer-groups.sh --reset-offsets --all-topics does that, and would skip the copies that wait. Finished copies
// normally do not run again, because they were deleted from the retry topic (trimmed), or have tombstones in the hold
// topic. A retry topic that this user may not trim is left alone, because it still has its finished copies.
func (s *session) undoReset(ctx context.Context) error {
	c := s.broker.cluster
	commits, err := c.groupOffsets(ctx, s.topology.group)
	if err != nil {
		return err
	}
	var starts kadm.Offsets
	for name, partitions := range commits {
		topic := s.topology.consumed[name]
		if topic == nil {
			continue
		}
		canRewind := topic.kind == holdTopic || topic.trimmable // only a retry topic is trimmable
		if !canRewind {
			continue
		}
		if !slices.ContainsFunc(slices.Collect(maps.Values(partitions)), lacksLedger) {
			continue
		}
		logs, err := s.broker.logs.list(ctx, name) // each partition's range of offsets, which begins at from
		if err != nil {
			return err
		}
		for _, p := range logs {
			if lacksLedger(partitions[p.partition]) {
				starts.Add(kadm.Offset{Topic: name, Partition: p.partition, At: p.from, LeaderEpoch: noLeaderEpoch, Metadata: emptyLedger(p.from)})
			}
		}
	}
	if len(starts) == 0 {
		return nil
	}
	ctx, cancel := c.callContext(ctx)
	defer cancel()
	results, err := c.admin.CommitOffsets(ctx, s.topology.group, starts)
	err = cmp.Or(err, results.Error())
	if groupHasMembers(err) { // another member has done the same, and joined
		return nil
	}
	if err != nil {
		return s.member.explain(err)
	}
	return nil
}

// lacksLedger reports whether a commit on one of the driver's topics seems to be somebody's reset. An offset of 0 or
// less skips nothing, and does not count. An early version of the driver also committed without a ledger. Undoing its
// commits does no harm, because it has deleted the copies that it has finished.
func lacksLedger(commit kadm.OffsetResponse) bool {
	return commit.At > 0 && !hasLedger(commit.At, commit.Metadata)
}

// groupHasMembers reports whether a commit from outside was refused because the group has members. Kafka has no error
// of its own for that, and treats the sender as a member that is unknown or out of date.
func groupHasMembers(err error) bool {
	return isAny(err, kerr.UnknownMemberID, kerr.IllegalGeneration, kerr.RebalanceInProgress)
}

// join starts the member's client and goroutines. The lock is held.
func (s *session) join() error {
	conf := s.broker.conf
	// The client outlives the session by leaveTimeout, for the last commit and to leave the group.
	ctx, cancel := wait.GracePeriod(s.ctx, leaveTimeout)
	// Rungs are the different retry delays, each of which has a retry partition.
	options := slices.Concat(balancerOptions(s.member.assignor, s.broker.names, len(s.sub.Rungs)), []kgo.Opt{
		kgo.WithContext(ctx), kgo.ConsumerGroup(s.topology.group), kgo.ConsumeTopics(s.topology.consumed.names()...),
		// The session commits by itself, and no rebalance may come between a poll and the buffering of its records.
		kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll(),
		// The ledger must move past the control records that end transactions.
		kgo.KeepControlRecords(),
		kgo.WithHooks(&s.commits.lostAnswer, &s.fetchSizer), // these notice unanswered commits, and measure fetches
		// These are the first limits only: fetchSizer adapts the sizes, and the dialer's connections lengthen the wait.
		kgo.FetchMaxWait(fetchWait), kgo.FetchMaxBytes(firstFetchBytes), kgo.FetchMaxPartitionBytes(firstFetchPartitionBytes),
		kgo.Dialer(s.fetchWaits.around(conf.dialForLogin)),
		// In a rebalance, the member needs time for its running handlers, and then for a commit.
		kgo.SessionTimeout(conf.SessionTimeout), kgo.RebalanceTimeout(conf.RevokeTimeout + conf.CallTimeout),
		kgo.HeartbeatInterval(min(conf.SessionTimeout/10, time.Second)), // a member hears of a rebalance by its heartbeat
		kgo.OnPartitionsAssigned(s.member.onAssigned), kgo.OnOffsetsFetched(s.member.onOffsetsFetched), kgo.AdjustFetchOffsetsFn(s.member.fetchOffsets),
		kgo.OnPartitionsRevoked(s.member.onRevoked), kgo.OnPartitionsLost(s.member.onLost),
	})
	if conf.InstanceID != "" {
		// Each session of this process needs an id of its own, so one is derived from the configured id.
		s.member.instanceID = new(s.broker.sessions.instanceID(s, conf.InstanceID))
		options = append(options, kgo.InstanceID(*s.member.instanceID))
	}
	var err error
	if s.client, err = s.broker.cluster.newClient(options...); err != nil {
		cancel()
		return err
	}
	s.goroutines.Go(s.fetchLoop)
	s.goroutines.Go(s.watcher.run)   // checks the topics, and deletes finished copies
	s.goroutines.Go(s.holds.run)     // notices held copies that an operator has removed
	s.goroutines.Go(s.forwarder.run) // moves due copies to the members that should run them
	// This one reports the outcomes of replayed messages.
	s.goroutines.Go(func() { s.SendUntil(s.Done(), s.broker.sendReceipts) })
	s.goroutines.Go(func() {
		defer cancel()
		defer context.AfterFunc(s.broker.ctx, cancel)() // closing the Broker ends the client's extra time
		s.commits.run(ctx)                              // returns after the session's last commit
		s.client.Close()
		if errors.Is(s.Err(), broker.ErrClosed) { // after a clean close, delete the copies that the last commit has settled
			s.watcher.trim(ctx)
		}
	})
	return nil
}

// explainGroup explains why a member cannot join or commit. It adds advice, and a class by which the consumer decides
// what to do: ErrConfig needs a person, and ErrDetached a new session.
func explainGroup(group string, err error) error {
	what := fmt.Sprintf("group %q", group)
	class, advice := broker.ErrConfig, ""
	switch {
	case isAny(err, kerr.InconsistentGroupProtocol, kerr.UnsupportedAssignor):
		advice = "its members use another assignor: remove assignor from the URL to adopt theirs, if it is range, roundrobin or KafkaJS's, or stop them first"
	case isAny(err, kerr.InvalidSessionTimeout):
		advice = "session_timeout must be within the broker's group.min.session.timeout.ms and group.max.session.timeout.ms"
	case isAny(err, kerr.FencedInstanceID):
		advice = "another process has joined with the same instance id: give each its own"
	case isAny(err, kerr.OffsetMetadataTooLarge):
		advice = "raise the broker's offset.metadata.max.bytes to its default, 4096"
	case isAny(err, kerr.GroupAuthorizationFailed):
		return &setupError{classify(what, err), []string{grantCommand("group", group, "Read")}}
	case isAny(err, kerr.UnknownMemberID, kerr.IllegalGeneration, kerr.FencedMemberEpoch, kerr.GroupIDNotFound), isUnknownTopic(err):
		class = broker.ErrDetached
		advice = "this member has lost its partitions"
	default:
		return classify(what, err)
	}
	return fmt.Errorf("kafka: %s: %s: %w: %w", what, advice, class, err)
}
