package kafka

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

// deadLetterName matches the word that marks a dead-letter topic. Kafka itself knows no such topics.
var deadLetterName = regexp.MustCompile(`(?i)(^|[._-])(dlt|dlq|dead[._-]?letters?)$|^dlq[._-]`)

// FailureQueues implements [broker.FailureQueueFinder]. It knows dead-letter topics by their names, such as orders-dlt.
func (b *Broker) FailureQueues(ctx context.Context, queue string) (found []broker.FailureQueue, err error) {
	ctx, cancel := b.cluster.callContext(ctx)
	defer cancel()
	topics, err := b.cluster.admin.ListTopics(ctx)
	if err != nil {
		return nil, classify("ask "+b.String()+" for its topics", err)
	}
	topic, _, _ := strings.Cut(queue, "/")
	parked, _ := b.ParkedPlace(queue)
	for _, name := range topics.Names() {
		q := broker.FailureQueue{Queue: name, Parked: b.names.kindOf(name) == parkedTopic}
		switch {
		case !q.Parked && !deadLetterName.MatchString(name):
			continue
		case queue == "":
			q.Sources = b.names.sourcesOfParked(name)
		case name == parked || !q.Parked && deadLetterName.ReplaceAllString(name, "") == topic:
			q.Sources = []string{queue}
		default:
			continue
		}
		found = append(found, q)
	}
	return found, nil
}

// sourcesOfParked reads the queue from the name of a parked topic, unless that has a hash.
func (n names) sourcesOfParked(topic string) []string {
	parts := strings.Split(strings.TrimPrefix(topic, n.ns+"."), ".")
	if len(parts) == 3 && n.topic(source{parts[0], parts[1]}, parkedTopic) == topic {
		return []string{parts[0] + "/" + parts[1]}
	}
	return nil
}

// readerIndex says which groups have offsets on each topic. Kafka can only be asked the other way round.
type readerIndex struct {
	cluster *cluster

	mu      sync.Mutex
	readAt  time.Time
	byTopic map[string][]string
}

// otherReaders is [broker.Depth].Fanout for copies that go to the topic of src.
func (x *readerIndex) otherReaders(ctx context.Context, src source) string {
	const maxNames = 20
	ctx, cancel := x.cluster.callContext(ctx)
	defer cancel()
	x.mu.Lock()
	defer x.mu.Unlock()
	if time.Since(x.readAt) > time.Minute {
		x.readAt, x.byTopic = time.Now(), map[string][]string{}
		groups, _ := x.cluster.admin.ListGroups(ctx) // the text never claims to know all
		for group, offsets := range x.cluster.admin.FetchManyOffsets(ctx, groups.Groups()...) {
			for topic := range offsets.Fetched {
				x.byTopic[topic] = append(x.byTopic[topic], group)
			}
		}
	}
	var others []string
	for _, group := range slices.Sorted(slices.Values(x.byTopic[src.topic])) {
		if group != src.group && len(others) < maxNames {
			others = append(others, fmt.Sprintf("%.100q", group))
		}
	}
	text := "copies go to topic " + src.topic + ", so every group that reads it gets them"
	if others == nil {
		text += ". This user sees no other group"
	} else {
		text += ", including " + strings.Join(others, ", ")
	}
	if x.cluster.conf.Partitioner == "" {
		text += ". If its producers use librdkafka (confluent-kafka), add partitioner=crc32 to the URL, or a key may change its partition"
	}
	return text
}
