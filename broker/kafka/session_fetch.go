package kafka

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/holdfast-mq/holdfast/broker"
)

// This file fetches records into a buffer for each partition, and bounds their memory by pausing partitions. A session
// reads its source, and the driver's retry and hold topics.
//
// Of a partition's offsets, p.read is the one after the last fetched record, and p.next is the end of the ledger: all
// records below it are settled, or listed there.

const (
	// A partition is not fetched while its buffer is above its limit. The source's partitions share sourceBuffer bytes,
	// and a partition with copies has up to copyBuffer.
	sourceBuffer = 32 << 20
	copyBuffer   = 4 << 20

	// One batch can be larger than a partition's share, so the shares alone do not bound the memory. While the source's
	// buffers together have more than this, it is fetched only if the handlers lack work.
	maxSourceBuffer = sourceBuffer * 3 / 4

	// While the handlers are busy, and the buffers hold readAhead times the prefetch, a session is backlogged. It then
	// fetches only once in fetchInterval.
	readAhead     = 16
	fetchInterval = 50 * time.Millisecond
)

// fetchLoop fills the buffers. The client holds rebalances back from PollFetches until AllowRebalance, so no record of
// an earlier assignment reaches a new ledger.
func (s *session) fetchLoop() {
	for s.ctx.Err() == nil {
		fetches := s.client.PollFetches(s.ctx)
		fetches.EachPartition(func(f kgo.FetchTopicPartition) {
			if problem := s.buffer(f); problem != "" {
				s.notices.warn("partition %d of topic %s: %s", f.Partition, f.Topic, problem)
			}
			if f.Err != nil && s.ctx.Err() == nil {
				s.onFetchError(f)
			}
		})
		s.seekPastSettled(fetches)
		s.limitFetches()
		s.client.AllowRebalance()
		s.awaitDemand()
	}
}

// limitFetches fits the size of the next fetches to the buffers, and pauses the partitions whose buffers are full.
func (s *session) limitFetches() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.client.UpdateFetchMaxBytes(s.fetchSizer.limits(s.sourceShare()))
	s.throttle()
}

// awaitDemand delays the next fetch while the session has a backlog. Otherwise the buffers would reach their limit, and
// their partitions would be paused. A resumed partition must wait for the fetch under way, and fast handlers could run
// dry meanwhile. The delay also saves a fetch for each new copy.
func (s *session) awaitDemand() {
	s.mu.Lock()
	backlogged := s.backlogged
	s.mu.Unlock()
	if backlogged {
		select {
		case <-s.fetchNow: // the backlog has ended
		case <-time.After(fetchInterval):
		case <-s.Done():
		}
	}
}

// hasReadAhead reports whether the source's buffers hold readAhead times the prefetch. The lock is held.
func (s *session) hasReadAhead() bool {
	buffered := 0
	for _, p := range s.assigned.partitions {
		if p.kind == appTopic {
			buffered += len(p.waiting)
		}
	}
	return buffered/readAhead >= s.prefetch
}

func (s *session) onFetchError(f kgo.FetchTopicPartition) {
	switch err := classify("read topic "+f.Topic, f.Err); {
	case errors.As(f.Err, new(*kgo.ErrGroupSession)): // the client reports a failure of the membership through a fetch
		s.end(s.member.explain(f.Err))
	case isUnknownTopic(err): // the watcher finds out whether the topic is gone
		s.watcher.checkNow.raise()
	case isDenied(err):
		s.end(&setupError{err, []string{grantCommand("topic", f.Topic, "Read")}})
	case broker.Permanent(err), errors.Is(err, broker.ErrClosed): // another fetch cannot succeed
		s.end(err)
	default: // the other partitions go on
		s.notices.warn("partition %d of topic %s cannot be read: %v", f.Partition, f.Topic, f.Err)
	}
}

// buffer adds fetched records to their partition, and asks for a commit. A record reaches a handler only after a commit
// has claimed it, that is, counted its delivery. Records whose delivery was committed in advance (reserved) are handed
// out at once. It returns a warning if the cluster has lost records.
func (s *session) buffer(f kgo.FetchTopicPartition) (problem string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	p := s.assigned.partition(partitionID{f.Topic, f.Partition})
	if p == nil || p.revoking || len(f.Records) == 0 { // a partition that has left or is leaving is read by its next owner
		return ""
	}
	problem = s.checkContinuity(p, f)
	now := time.Now()
	p.waiting = slices.Grow(p.waiting, len(f.Records))
	for _, r := range f.Records {
		endsHold := p.kind == holdTopic && r.Value == nil // a tombstone removes a held copy
		if r.Attrs.IsControl() || endsHold {              // a control record ends a transaction; neither is a message
			p.skipTo(r.Offset + 1)
		} else {
			s.addRecord(p, r, now)
		}
	}
	if p.kind == holdTopic {
		p.applyRemovals(f.Records) // drops the buffered copies that those tombstones remove
	}
	if p.kind == appTopic {
		s.noteArrival(p, len(f.Records), f.HighWatermark, now) // the traffic decides how many offsets are reserved
		s.claimReserved(p, now)
	}
	if s.reserver.active && len(p.waiting) == 0 { // none waits for a commit, as when all were reserved
		s.commits.dueWithin(reserveLinger)
	} else {
		s.commits.schedule()
	}
	return problem
}

// checkContinuity returns a warning if a fetch does not go on where the partition stands. If the log was truncated, it
// also rewinds the partition. The lock is held.
func (s *session) checkContinuity(p *partition, f kgo.FetchTopicPartition) (problem string) {
	switch first := f.Records[0].Offset; {
	case first < p.read || f.HighWatermark < p.next:
		// The fetch has gone back, or the log ends before the ledger does. So the log was truncated, and its offsets
		// will be used again: the ledger could take new records for settled ones.
		problem = fmt.Sprintf("its log has ended before the group's offset %d; reading on from %d", p.next, first)
		s.rewind(p, first)
	case p.read < min(first, f.LogStartOffset) && p.kind == appTopic:
		// The fetch has skipped offsets, and the log's start has passed them, so this is no mere gap from compaction.
		// On the driver's own topics that is normal, because it removes finished copies.
		problem = fmt.Sprintf("offsets %d to %d were deleted before the group had settled them", p.read, f.LogStartOffset-1)
	}
	return problem
}

// rewind forgets what is known about a partition from an offset on. The lock is held.
func (s *session) rewind(p *partition, offset int64) {
	s.recall(func(d *delivery) bool { return d.partition == p && d.entry.offset >= offset })
	p.rewind(offset)
}

// throttle pauses and resumes partitions, so that memory stays flat however many records wait. The lock is held.
func (s *session) throttle() {
	buffered := 0
	for _, p := range s.assigned.partitions {
		if p.kind == appTopic {
			buffered += p.bytes
		}
	}
	full := buffered > maxSourceBuffer && !s.starved // starved: the handlers lack work
	for _, p := range s.assigned.partitions {
		limit := copyBuffer
		if p.kind == appTopic {
			limit = s.sourceShare()
		} else if s.retryLayout(p.topic).isDue(p.index) {
			// This partition is for copies whose delay is over. There is one for each partition of the source, so its
			// limit must shrink with their number too.
			limit = min(limit, s.sourceShare()/2)
		}
		staysPaused := p.paused && p.bytes > limit/2 // resume only when half of the buffer is free
		sourceIsFull := full && p.kind == appTopic
		p.isBufferFull = p.bytes > limit || staysPaused
		s.setPaused(p, p.isBufferFull || sourceIsFull)
	}
}

// sourceShare returns the limit for the buffer of one source partition: half of its part of sourceBuffer, or all of it
// while the handlers lack work. Records of one key run one after the other, so the extra room may reach records of
// other keys behind those of a slow one. The lock is held.
func (s *session) sourceShare() int {
	share := sourceBuffer / max(s.assigned.sourcePartitions, 1)
	if s.starved {
		return share
	}
	return share / 2
}

func (s *session) setPaused(p *partition, paused bool) {
	if p.paused == paused {
		return
	}
	which := map[string][]int32{p.topic: {p.index}}
	p.paused = paused
	if paused {
		s.fetchWaits.addPaused(1) // fetches stay short while any partition is paused, so that it resumes soon
		s.client.PauseFetchPartitions(which)
	} else {
		s.fetchWaits.addPaused(-1)
		s.client.ResumeFetchPartitions(which)
	}
}

const (
	// fetchMemory is what one fetch from each node may take in all, once it is decompressed.
	fetchMemory = 8 << 20

	// Fetches start this small, and grow with what arrives: a backlog may be compressed far better than the records before it.
	firstFetchBytes          = 256 << 10
	firstFetchPartitionBytes = 64 << 10
	fetchGrowth              = 4
)

// fetchSizer turns limits on memory into Kafka's limits on a fetch, which count compressed bytes.
type fetchSizer struct {
	mu    sync.Mutex
	nodes map[int32]bool // that have sent records

	// The bytes of all batches as fetched and in memory, and of the largest as fetched. Each call of limits lowers these
	// by a quarter, so that recent batches count most.
	compressed, memory, largestBatch int

	stored map[string]storedRecords // by topic
}

// storedRecords is how many records were fetched, and the bytes that they take in the log.
type storedRecords struct{ count, bytes int }

// storedSize returns the average bytes that a record of the topic takes in the log, or 0 if none was fetched yet.
func (f *fetchSizer) storedSize(topic string) float64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return float64(f.stored[topic].bytes) / float64(max(f.stored[topic].count, 1))
}

// OnFetchBatchRead implements [kgo.HookFetchBatchRead].
func (f *fetchSizer) OnFetchBatchRead(node kgo.BrokerMetadata, topic string, _ int32, batch kgo.FetchBatchMetrics) {
	const batchHeader = 61 // the bytes of a record batch before its records
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.nodes == nil {
		f.nodes, f.stored = map[int32]bool{}, map[string]storedRecords{}
	}
	const recentRecords = 10_000 // older ones count less and less
	stored := f.stored[topic]
	if stored.count > recentRecords {
		stored = storedRecords{stored.count / 2, stored.bytes / 2}
	}
	f.stored[topic] = storedRecords{stored.count + batch.NumRecords, stored.bytes + batchHeader + batch.CompressedBytes}
	f.nodes[node.NodeID] = true
	f.compressed += batchHeader + batch.CompressedBytes
	f.memory += batchHeader + batch.UncompressedBytes + batch.NumRecords*entryOverhead
	f.largestBatch = max(f.largestBatch, batchHeader+batch.CompressedBytes)
}

// limits returns the bytes to ask of a node, and of a partition with a buffer of that size.
func (f *fetchSizer) limits(buffer int) (node, partition int32) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.compressed == 0 {
		return firstFetchBytes, firstFetchPartitionBytes
	}
	ratio := float64(f.compressed) / float64(max(f.memory, f.compressed)) // fetched bytes for each byte in memory, at most 1
	// The nodes share fetchMemory, and a fetch grows to at most fetchGrowth times what has arrived lately.
	perNode := min(int(ratio*fetchMemory)/len(f.nodes), max(fetchGrowth*f.compressed, firstFetchBytes))
	// A partition may fill half of its buffer, or of copyBuffer if that is less. But the limit must fit the largest
	// batch, or each fetch would bring only one batch.
	perPartition := max(int(ratio*float64(min(buffer, copyBuffer)/2)), f.largestBatch)
	f.compressed -= f.compressed / 4
	f.memory -= f.memory / 4
	f.largestBatch -= f.largestBatch / 4
	return int32(max(perNode, 1)), int32(max(min(perPartition, perNode), 1))
}

// A long fetch wait saves requests while a topic is quiet. But a partition that is resumed or newly assigned is not
// fetched until the request under way has ended. So a session uses a short wait while a partition is paused or the
// group rebalances, and for a few seconds after that, and otherwise a long one. franz-go takes only one wait, so the
// connections rewrite that field of each fetch request.

const (
	// The client is configured with fetchWait. A fetch returns earlier as soon as it has a record.
	fetchWait     = 200 * time.Millisecond
	longFetchWait = 1500 * time.Millisecond

	// shortFetchesFor outlasts the rounds of a rebalance.
	shortFetchesFor = 5 * time.Second
)

// fetchWaits decides whether fetches may have the long wait.
type fetchWaits struct {
	paused    atomic.Int64              // partitions
	changedAt atomic.Pointer[time.Time] // the last pause, resumption or rebalance
}

func (w *fetchWaits) noteChange() { w.changedAt.Store(new(time.Now())) }

func (w *fetchWaits) addPaused(n int64) {
	w.noteChange()
	w.paused.Add(n)
}

func (w *fetchWaits) mayBeLong() bool {
	if w.paused.Load() > 0 {
		return false
	}
	changedAt := w.changedAt.Load()
	return changedAt != nil && time.Since(*changedAt) > shortFetchesFor
}

type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// around wraps dial, so that its connections lengthen the wait of fetch requests when that is allowed.
func (w *fetchWaits) around(dial dialFunc) dialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return &longFetchConn{conn, w}, nil
	}
}

type longFetchConn struct {
	net.Conn
	waits *fetchWaits
}

func (c *longFetchConn) Write(request []byte) (int, error) {
	if at, found := findFetchWait(request); found && c.waits.mayBeLong() {
		request = slices.Clone(request)
		binary.BigEndian.PutUint32(request[at:], uint32(longFetchWait.Milliseconds()))
	}
	return c.Conn.Write(request)
}

// findFetchWait returns the position of the field MaxWaitMillis, if request is one whole fetch in which that is
// fetchWait.
func findFetchWait(request []byte) (at int, found bool) {
	const (
		keyAt, versionAt, clientIDLengthAt, clientIDAt = 4, 6, 12, 14 // positions in a request's header
		firstWithTags, firstWithoutReplicaID           = 12, 15       // versions of Fetch
	)
	order := binary.BigEndian
	// A request begins with the size of its rest, and then its API key.
	if len(request) < clientIDAt || int(order.Uint32(request)) != len(request)-keyAt || kmsg.Key(order.Uint16(request[keyAt:])) != kmsg.Fetch {
		return 0, false
	}
	version := order.Uint16(request[versionAt:])
	at = clientIDAt + int(order.Uint16(request[clientIDLengthAt:]))
	if version >= firstWithTags {
		at++ // the header's count of tagged fields
	}
	if version < firstWithoutReplicaID {
		at += 4 // ReplicaID
	}
	return at, at+4 <= len(request) && int64(order.Uint32(request[at:])) == fetchWait.Milliseconds()
}
