package kafka

// The zero partitionID as a home means that any member may run the record.

import (
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
)

// headerHome has a home as TOPIC/PARTITION, on a copy whose home is not where the record was first read
// ([HeaderPosition]). The partition may be partitionByKey, which leaves the choice to the partitioner.
const headerHome = dlqformat.KafkaHomeHeader

func (id partitionID) String() string { return id.topic + "/" + strconv.Itoa(int(id.index)) }

// parsePartition reads the TOPIC/PARTITION at the start of text. Without a number, the index is partitionByKey.
func parsePartition(text string) partitionID {
	topic, rest, _ := strings.Cut(text, "/")
	number, _, _ := strings.Cut(rest, "/")
	if number == "" { // as for each published record; ParseInt would allocate an error
		return partitionID{topic, partitionByKey}
	}
	index, err := strconv.ParseInt(number, 10, 32)
	if err != nil {
		index = partitionByKey
	}
	return partitionID{topic, int32(index)}
}

// homeOf finds the home of a copy that was read from the topic in. If the headers name no partition that exists, the
// key chooses one. If this member does not read the source topic, the home is returned as the headers have it. The
// session's lock is held.
func (s *session) homeOf(raw *kgo.Record, in *consumedTopic) partitionID {
	kind := in.kind
	home := partitionID{in.copiesOf, partitionByKey}
	// The first header that names a suitable source topic wins. HeaderExchange has only the topic.
	for _, header := range []string{headerHome, HeaderPosition, broker.HeaderExchange} {
		text, _ := lastHeader(raw.Headers, header)
		id := parsePartition(string(text))
		anyTopicSuits := in.copiesOf == groupTopics && id.topic != "" // the group reads a list of topics, which share this one
		if id.topic == in.copiesOf || anyTopicSuits {
			home = id
			break
		}
	}
	partitions := s.topology.consumed.sourcePartitions(home.topic)
	partitionExists := home.index >= 0 && int(home.index) < partitions
	if partitions == 0 || partitionExists {
		return home
	}
	key := originalKey(raw, kind)
	if key == nil {
		key = append([]byte{}, raw.Key...) // a nil key would get a random partition, and all members must agree
	}
	byKey := partitioner(s.broker.conf.Partitioner).ForTopic(home.topic)
	home.index = int32(byKey.Partition(&kgo.Record{Key: key, Partition: partitionByKey}, partitions))
	return home
}

// addRecord buffers a fetched record. For a copy it also notes the home, and wakes the goroutine that forwards copies
// to the owners of their homes. The session's lock is held.
func (s *session) addRecord(p *partition, raw *kgo.Record, now time.Time) {
	e := p.add(raw, s.orderKey(raw, p.kind), now)
	if e != nil && p.kind != appTopic {
		e.home = s.homeOf(raw, s.topology.consumed[p.topic])
		s.forwarder.wake.raise()
	}
}

// findHomesAgain recomputes the homes of the waiting copies when the session has got a new source topic. A copy may be
// from a deleted topic of that name, and name a partition that the new one lacks. The session's lock is held.
func (s *session) findHomesAgain() {
	for _, p := range s.assigned.partitions {
		if p.kind == appTopic {
			continue
		}
		for _, e := range p.waiting {
			e.home = s.homeOf(e.raw, s.topology.consumed[p.topic])
		}
	}
}
