package kafka

import (
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast/broker"
)

// A record's home is the source partition whose owner runs it. The zero partitionID stands for any member.

// headerHome is TOPIC/PARTITION, on a copy whose position is not its home. The partition may be partitionByKey.
const headerHome = envelopePrefix + "home"

func (id partitionID) String() string { return id.topic + "/" + strconv.Itoa(int(id.index)) }

// parsePartition reads the start of a position, or a home.
func parsePartition(text string) partitionID {
	topic, rest, _ := strings.Cut(text, "/")
	number, _, _ := strings.Cut(rest, "/")
	index, err := strconv.ParseInt(number, 10, 32)
	if err != nil {
		index = partitionByKey
	}
	return partitionID{topic, int32(index)}
}

// partitionCounts has the number of partitions of each topic that a session reads.
type partitionCounts map[string]int

// homeOf finds the home of a copy. The lock is held.
func (s *session) homeOf(raw *kgo.Record, kind topicKind) partitionID {
	home := partitionID{s.topology.topic, partitionByKey}
	for _, header := range []string{headerHome, HeaderPosition, broker.HeaderExchange} {
		text, _ := lastHeader(raw.Headers, header)
		if id := parsePartition(string(text)); s.counts[id.topic] > 0 && s.broker.names.kindOf(id.topic) == foreignTopic {
			home = id
			break
		}
	}
	partitions := s.counts[home.topic]
	if home.index >= 0 && int(home.index) < partitions {
		return home
	}
	if partitions == 0 {
		return partitionID{}
	}
	key := originalKey(raw, kind)
	if key == nil {
		key = append([]byte{}, raw.Key...) // all members must come to the same result
	}
	byKey := partitioner(s.broker.conf.Partitioner).ForTopic(home.topic)
	home.index = int32(byKey.Partition(&kgo.Record{Key: key, Partition: partitionByKey}, partitions))
	return home
}

// addRecord buffers a record, and notes the home of a copy. The lock is held.
func (s *session) addRecord(p *partition, raw *kgo.Record, now time.Time) {
	e := p.add(raw, s.orderKey(raw, p.kind), now)
	if e != nil && p.kind != foreignTopic {
		e.home = s.homeOf(raw, p.kind)
		s.forwarder.wake.raise()
	}
}
