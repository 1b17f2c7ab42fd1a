package kafka

// Kafka's clients hash keys to partitions in different ways. If the driver does it differently from a topic's other
// producers, the records of one key lose their order. This file has the partitioners, and a check that samples a
// topic's recent keys before the driver writes its first one.

import (
	"context"
	"fmt"
	"hash/crc32"
	"hash/fnv"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/holdfast-mq/holdfast/broker"
)

const (
	// A sample has the last sampleRecords offsets of up to samplePartitions partitions of a topic.
	samplePartitions = 8
	sampleRecords    = 100

	// sampleInterval is how long a refusal stands, and how long a topic that could not be read is left alone.
	sampleInterval = time.Minute

	// sampleTimeout bounds how long the check can keep a publish waiting.
	sampleTimeout = 3 * time.Second

	// minMisplacedKeys is the fewest that cause a refusal. Somebody may have put a few records into a partition by hand.
	minMisplacedKeys = 5
)

var partitionerNames = []string{PartitionerMurmur2, PartitionerCRC32, PartitionerSarama}

// partitioner returns a partitioner that keeps the partition which a record names, unless that is partitionByKey.
func partitioner(name string) kgo.Partitioner {
	return kgo.BasicConsistentPartitioner(func(string) func(*kgo.Record, int) int {
		byKey := keyPartitioner(name)
		return func(r *kgo.Record, partitions int) int {
			switch {
			case r.Partition != partitionByKey:
				// The client's count may be out of date, and it would fail a record for a partition beyond it.
				return min(int(r.Partition), partitions-1)
			case r.Key == nil:
				return rand.IntN(partitions)
			}
			return byKey.Partition(r, partitions)
		}
	})
}

// keyPartitioner returns a partitioner for records that have a key. It hashes as Java's client does (murmur2), as
// librdkafka does (CRC-32), or as Sarama does (FNV-1a).
func keyPartitioner(name string) kgo.TopicPartitioner {
	var hasher kgo.PartitionerHasher // nil is murmur2
	switch name {
	case PartitionerCRC32:
		hasher = func(key []byte, partitions int) int { return int(int64(crc32.ChecksumIEEE(key)) % int64(partitions)) }
	case PartitionerSarama:
		hasher = kgo.SaramaCompatHasher(func(key []byte) uint32 {
			hash := fnv.New32a()
			hash.Write(key)
			return hash.Sum32()
		})
	}
	return kgo.StickyKeyPartitioner(hasher).ForTopic("") // the topic's name plays no part
}

// partitionerCheck is what the samples of one topic have shown.
type partitionerCheck struct {
	mu        sync.Mutex // held during a sample, so that no keyed record is written before its result
	sampledAt time.Time
	refusal   error
	passed    bool // final, so that a producer which has written keys is not stopped later
}

// checkPartitioner returns a [broker.ErrConfig] if the user has chosen no partitioner, and the topic's keys clearly fit
// another than the default. It does not switch to that one, which would move the keys that Holdfast has written. A topic
// that cannot be read passes.
func (b *Broker) checkPartitioner(ctx context.Context, to destination) error {
	hashesKeys := to.kind == appTopic && len(to.partitions) >= 2 // in its own topics, the driver chooses the partition
	if b.conf.Partitioner != "" || !hashesKeys || !to.allows(kmsg.ACLOperationRead) {
		return nil
	}
	known, ok := b.producer.partitionerChecks.Load(to.name)
	if !ok {
		known, _ = b.producer.partitionerChecks.LoadOrStore(to.name, new(partitionerCheck))
	}
	check := known.(*partitionerCheck)
	check.mu.Lock()
	defer check.mu.Unlock()
	if check.passed || time.Since(check.sampledAt) < sampleInterval {
		return check.refusal
	}

	limited, cancel := context.WithTimeout(ctx, sampleTimeout)
	defer cancel()
	logs, err := b.logs.list(limited, to.name)
	var sample []*kgo.Record
	if err == nil {
		sample, err = b.logs.sampleKeys(limited, logs)
	}
	if ctx.Err() != nil { // the caller has given up, which says nothing about the topic
		return classify("read topic "+to.name, ctx.Err())
	}
	check.sampledAt = time.Now()
	if other := otherPartitioner(sample, len(logs)); other != "" { // a part of a sample can be enough
		check.refusal = fmt.Errorf("%w: kafka: the keys of topic %s are placed by another partitioner, so a key's records would lose their order: "+
			"set partitioner=%s in the URL, or partitioner=%s to publish as Java's client does", broker.ErrConfig, to.name, other, PartitionerMurmur2)
	} else if err == nil {
		check.refusal, check.passed = nil, true
	}
	return check.refusal
}

// checkPlacement is checkPartitioner for one record. It passes if the partitioner has no say in where r goes.
func (b *Broker) checkPlacement(ctx context.Context, to destination, r *kgo.Record) error {
	if r.Key == nil || r.Partition != partitionByKey {
		return nil
	}
	return b.checkPartitioner(ctx, to)
}

// sampleKeys returns the distinct recent keys of some partitions, as records that have only a key and a partition. Each
// of logs has the offsets from p.from up to p.to, as they were when it was listed. Newer records are ignored.
func (l logReader) sampleKeys(ctx context.Context, logs []*partitionLog) (sample []*kgo.Record, err error) {
	isEmpty := func(p *partitionLog) bool { return p.from >= p.to }
	logs = slices.DeleteFunc(slices.Clone(logs), isEmpty)
	for _, p := range logs[:min(len(logs), samplePartitions)] {
		page, err := l.fetchPage(ctx, p, max(p.from, p.to-sampleRecords))
		if err != nil {
			return sample, err
		}
		seen := map[string]bool{}
		for _, r := range page.records {
			if len(r.Key) > 0 && r.Offset < p.to && !seen[string(r.Key)] {
				seen[string(r.Key)] = true
				sample = append(sample, &kgo.Record{Key: slices.Clone(r.Key), Partition: p.partition})
			}
		}
	}
	return sample, nil
}

// otherPartitioner returns the partitioner that misplaces at most a tenth as many keys of the sample as the default
// does, or "". So it returns "" for a topic whose producers are mixed, or which has got more partitions.
func otherPartitioner(sample []*kgo.Record, partitions int) string {
	misplaced := len(misplacedBy(PartitionerMurmur2, sample, partitions))
	if misplaced < minMisplacedKeys {
		return ""
	}
	for _, other := range partitionerNames {
		if len(misplacedBy(other, sample, partitions)) <= misplaced/10 {
			return other
		}
	}
	return ""
}

// misplacedBy returns the records of sample that are in another partition than the named partitioner would pick.
func misplacedBy(name string, sample []*kgo.Record, partitions int) []*kgo.Record {
	byKey := keyPartitioner(name)
	return slices.DeleteFunc(slices.Clone(sample), func(r *kgo.Record) bool { return byKey.Partition(r, partitions) == int(r.Partition) })
}
