package kafka

// This file reads partitions by offset, with single requests and without a group. A consuming client would not do: it
// cannot tell that a partition ends in a gap, such as an aborted transaction, and would wait there.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
)

const (
	// scanFetchBytes bounds one fetch. Larger records can still be read: a broker always returns at least one batch.
	scanFetchBytes = 1 << 20

	// minFetchBytes is for a fetch of one record.
	minFetchBytes = 4 << 10

	// Kafka's isolation levels. With isolationCommitted, a partition ends before its first open transaction.
	isolationUncommitted = 0
	isolationCommitted   = 1

	// ListOffsets finds the offset for a timestamp. These two special ones ask for a partition's start and end.
	earliestOffset, latestOffset = -2, -1
)

var scanDecompressor = kgo.DefaultDecompressor()

// logID names a partition. It differs when its topic is deleted and made again.
type logID struct {
	topic     string
	topicID   [16]byte
	partition int32
}

// partitionLog is a partition as it was when it was listed.
type partitionLog struct {
	logID
	offsetRange
	leader int32     // the broker that serves it
	kind   topicKind // an application's topic, or which of the driver's own
	gone   offsetSet // records that an operator has removed, or that a group has finished
	ledger ledger    // of the group, if there is one; the records of its tails wait, although they are in gone

	fetchBytes int32 // of each fetch; 0 is scanFetchBytes
}

// retryTransient repeats a request that fails with a transient error, as while a partition has no leader, for up to
// Config.CallTimeout. again tells the request that it is a repeat. what names it in the error.
func (c *cluster) retryTransient(ctx context.Context, what string, request func(ctx context.Context, again bool) error) error {
	limited, cancel := c.callContext(ctx)
	defer cancel()
	for tries := 0; ; tries++ {
		err := request(limited, tries > 0)
		if err == nil || broker.HasClass(err) { // an error that is classified already is final
			return classify(what, err)
		}
		// A broker may not yet know a topic that the cluster's metadata already lists.
		transient := isUnknownTopic(err) || errors.Is(classOf(err), broker.ErrUnreachable)
		if !transient {
			return classify(what, err)
		}
		if !wait.Sleep(limited, backoff(tries)) {
			return classify(what, cmp.Or(ctx.Err(), err)) // if only the time is up, the last failure says more
		}
	}
}

// logReader reads partitions without joining a group.
type logReader struct{ cluster *cluster }

// list returns the partitions of a topic, by their number. Each ends before its first open transaction.
func (l logReader) list(ctx context.Context, topic string) (logs []*partitionLog, err error) {
	if !validTopic(topic) {
		return nil, fmt.Errorf("%w: kafka: %.100q is neither a topic nor TOPIC/GROUP", broker.ErrConfig, topic)
	}
	err = l.cluster.retryTransient(ctx, "list the offsets of topic "+topic, func(ctx context.Context, _ bool) error {
		infos, err := l.cluster.locateTopics(ctx, topic)
		if err != nil {
			return err
		}
		info := infos[0]
		if info.err != nil {
			return info.err
		}
		starts, startErr := l.offsetsAt(ctx, info, earliestOffset)
		ends, endErr := l.offsetsAt(ctx, info, latestOffset)
		logs = nil // an earlier try may have filled it
		for _, p := range info.partitions {
			logs = append(logs, &partitionLog{
				logID: logID{topic, info.id, p.Partition}, offsetRange: offsetRange{starts[p.Partition], ends[p.Partition]},
				leader: p.Leader, kind: l.cluster.names.kindOf(topic),
			})
		}
		return cmp.Or(startErr, endErr)
	})
	if err != nil {
		return nil, err
	}
	return logs, nil
}

// offsetsAt returns, by partition, the first offset at or after a timestamp, or the earliestOffset or latestOffset.
func (l logReader) offsetsAt(ctx context.Context, info topicInfo, timestamp int64) (map[int32]int64, error) {
	return l.listOffsets(ctx, info, timestamp, isolationCommitted)
}

// highWatermarks returns where the partitions of a topic really end. Unlike list, it includes the records of open
// transactions, and all that were written after them.
func (l logReader) highWatermarks(ctx context.Context, topic string) (map[int32]int64, error) {
	return l.uncommittedOffsets(ctx, topic, latestOffset)
}

// offsetsSince returns, by partition, the first offset whose record is not older than since, or -1.
func (l logReader) offsetsSince(ctx context.Context, topic string, since time.Time) (map[int32]int64, error) {
	return l.uncommittedOffsets(ctx, topic, max(since.UnixMilli(), 0))
}

func (l logReader) uncommittedOffsets(ctx context.Context, topic string, timestamp int64) (offsets map[int32]int64, err error) {
	err = l.cluster.retryTransient(ctx, "list the offsets of topic "+topic, func(ctx context.Context, _ bool) error {
		infos, err := l.cluster.locateTopics(ctx, topic)
		if err != nil {
			return err
		}
		if infos[0].err != nil {
			return infos[0].err
		}
		offsets, err = l.listOffsets(ctx, infos[0], timestamp, isolationUncommitted)
		return err
	})
	return offsets, err
}

func (l logReader) listOffsets(ctx context.Context, info topicInfo, timestamp int64, isolation int8) (map[int32]int64, error) {
	req := kmsg.NewPtrListOffsetsRequest()
	req.IsolationLevel = isolation
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: info.name}}
	for _, p := range info.partitions {
		one := kmsg.NewListOffsetsRequestTopicPartition()
		one.Partition = p.Partition
		one.Timestamp = timestamp
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, one)
	}
	resp, err := req.RequestWith(ctx, l.cluster.client)
	if err != nil {
		return nil, err
	}
	offsets := map[int32]int64{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			offsets[p.Partition] = p.Offset
			err = cmp.Or(err, kerr.ErrorForCode(p.ErrorCode))
		}
	}
	return offsets, err
}

// fetchedPage is the answer to one fetch.
type fetchedPage struct {
	records []*kgo.Record
	next    int64 // where to go on
	end     int64 // where the partition's committed records end now
	start   int64 // where the partition begins now
}

// fetchPage reads committed records from an offset on, without waiting for new ones. It updates p.leader if that has
// changed.
func (l logReader) fetchPage(ctx context.Context, p *partitionLog, offset int64) (page fetchedPage, err error) {
	err = l.cluster.retryTransient(ctx, "read topic "+p.topic, func(ctx context.Context, again bool) error {
		if !again { // first try the leader that is known
			page, err = l.fetchFromLeader(ctx, p, offset)
			if !errors.Is(err, kerr.OffsetOutOfRange) {
				return err // nil, or an error that retryTransient may answer with a repeat
			}
		}
		// The leader may have changed, or retention has deleted the records at offset. Ask for the leader and the start.
		logs, err := l.list(ctx, p.topic)
		if err != nil {
			return err
		}
		if int(p.partition) >= len(logs) || logs[p.partition].logID != p.logID {
			return fmt.Errorf("it was deleted and made again: %w", broker.ErrDetached)
		}
		p.leader = logs[p.partition].leader
		page, err = l.fetchFromLeader(ctx, p, max(offset, logs[p.partition].from))
		return err
	})
	if isDenied(err) {
		err = fmt.Errorf("%w; grant Read on it", err)
	}
	return page, err
}

func (l logReader) fetchFromLeader(ctx context.Context, p *partitionLog, offset int64) (fetchedPage, error) {
	wanted := kmsg.NewFetchRequestTopicPartition()
	wanted.Partition = p.partition
	wanted.FetchOffset = offset
	wanted.PartitionMaxBytes = cmp.Or(p.fetchBytes, scanFetchBytes)
	req := kmsg.NewPtrFetchRequest()
	req.IsolationLevel = isolationCommitted
	req.Topics = []kmsg.FetchRequestTopic{{Topic: p.topic, TopicID: p.topicID, Partitions: []kmsg.FetchRequestTopicPartition{wanted}}}
	resp, err := req.RequestWith(ctx, l.cluster.client.Broker(int(p.leader)))
	if err != nil {
		return fetchedPage{}, err
	}
	// A broker answers without the partition, and without an error code, if the client has used up its quota.
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return fetchedPage{}, cmp.Or(kerr.ErrorForCode(resp.ErrorCode), error(kerr.ThrottlingQuotaExceeded))
	}
	// This decodes the batches, and leaves out aborted transactions. next is the offset for the following fetch.
	got, next := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{
		Offset: offset, IsolationLevel: kgo.ReadCommitted(), Topic: p.topic, Partition: p.partition,
	}, &resp.Topics[0].Partitions[0], scanDecompressor, nil)
	// A new leader can lag for a moment, and return nothing although the partition goes on. Make that an error that is
	// retried.
	noProgress, goesOn := next <= offset, offset < max(p.to, got.LastStableOffset)
	if got.Err == nil && noProgress && goesOn {
		got.Err = kerr.OffsetNotAvailable
	}
	return fetchedPage{got.Records, next, got.LastStableOffset, got.LogStartOffset}, got.Err
}

// readToEnd visits the records from *next to the partition's present end, and moves *next along.
func (l logReader) readToEnd(ctx context.Context, p *partitionLog, next *int64, visit func(*kgo.Record)) error {
	const unknown = -1 // until the first fetch says where the end is
	for end := int64(unknown); end < 0 || *next < end; {
		page, err := l.fetchPage(ctx, p, max(*next, p.from))
		if err != nil {
			return err
		}
		for _, r := range page.records {
			visit(r)
			*next = r.Offset + 1
		}
		*next = page.next // also passes offsets without a record
		if end < 0 {
			end = max(page.end, p.to) // a new leader may report an earlier end than p was listed with
		}
	}
	return nil
}
