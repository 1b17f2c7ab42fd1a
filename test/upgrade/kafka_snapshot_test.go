//go:build servers

package upgrade

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/internal/testenv"
)

// The names are fixed, because recorded copies contain them. That of each topic begins with the namespace.
const (
	kafkaNamespace   = "upgrade"
	kafkaTopic       = "upgrade-orders"
	kafkaSecondTopic = "upgrade-payments"
	kafkaDeadLetters = "upgrade-orders-dlt"
	kafkaGroup       = "upgrade-billing"
)

// kafkaNames is held by the test that uses those names.
var kafkaNames sync.Mutex

// kafkaDeployment saves and loads topics and offsets with a plain client.
type kafkaDeployment struct {
	*deployment
	client *kgo.Client
	admin  *kadm.Client
}

type kafkaSnapshot struct {
	Topics  map[string]topicSnapshot
	Offsets []offsetSnapshot
}

type offsetSnapshot struct {
	Topic     string
	Partition int32
	At        int64
	Ledger    string
}

type topicSnapshot struct {
	ID         string
	Partitions int32
	Settings   map[string]*string
	Records    []recordSnapshot
}

type recordSnapshot struct {
	Partition  int32
	Offset     int64
	Timestamp  time.Time
	Key, Value []byte
	Headers    []kgo.RecordHeader
}

func (s *deployment) onKafka() *kafkaDeployment { return s.onKafkaWith("&ordered=false") }

func (s *deployment) onOrderedKafka() *kafkaDeployment { return s.onKafkaWith("") }

func (s *deployment) onKafkaWith(query string) *kafkaDeployment {
	server := testenv.NeedKafka(s.t, "kafka4")
	kafkaNames.Lock()
	s.t.Cleanup(kafkaNames.Unlock)
	client, err := kgo.NewClient(kgo.SeedBrokers(server.Address), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.MetadataMinAge(50*time.Millisecond), kgo.FetchMaxWait(100*time.Millisecond), kgo.UnknownTopicRetries(-1))
	must(s.t, err)
	s.t.Cleanup(client.Close)
	k := &kafkaDeployment{s, client, kadm.NewClient(client)}
	s.t.Cleanup(k.deleteTopics)
	s.flags = "--namespace " + kafkaNamespace
	s.onBroker(app.Config{URL: server.URL + "?start=earliest" + query, Namespace: kafkaNamespace},
		kafkaTopic+"/"+kafkaGroup, broker.Target{Exchange: kafkaTopic, Key: "orders.placed"})
	return k
}

func (k *kafkaDeployment) topics() []kadm.TopicDetail {
	all, err := k.admin.ListTopics(context.Background())
	must(k.t, err)
	return slices.DeleteFunc(all.Sorted(), func(d kadm.TopicDetail) bool { return !strings.HasPrefix(d.Topic, kafkaNamespace) })
}

func (k *kafkaDeployment) deleteTopics() {
	for _, topic := range k.topics() {
		_, err := k.admin.DeleteTopic(context.Background(), topic.Topic)
		must(k.t, err)
	}
}

// createTopic returns the topic's id, as a mark has it.
func (k *kafkaDeployment) createTopic(name string, partitions int32, settings map[string]*string) string {
	created, err := k.admin.CreateTopic(k.t.Context(), partitions, 1, settings, name)
	must(k.t, err)
	testenv.Eventually(k.t, waitTimeout, name+" has its leaders", func() bool {
		ends, err := k.admin.ListEndOffsets(k.t.Context(), name)
		return err == nil && ends.Error() == nil && len(ends[name]) == int(partitions)
	})
	return hex.EncodeToString(created.ID[:])
}

func (k *kafkaDeployment) offsets() (all []offsetSnapshot) {
	committed, err := k.admin.FetchOffsets(k.t.Context(), kafkaGroup)
	must(k.t, errors.Join(err, committed.Error()))
	for _, o := range committed.Sorted() {
		all = append(all, offsetSnapshot{o.Topic, o.Partition, o.At, o.Metadata})
	}
	return all
}

func (k *kafkaDeployment) save() {
	snapshot := kafkaSnapshot{Topics: map[string]topicSnapshot{}, Offsets: k.offsets()}
	for _, topic := range k.topics() {
		snapshot.Topics[topic.Topic] = topicSnapshot{hex.EncodeToString(topic.ID[:]), int32(len(topic.Partitions)), k.settings(topic.Topic), k.records(topic.Topic)}
	}
	k.write("kafka.json", encode(k.t, snapshot))
}

func (k *kafkaDeployment) settings(topic string) map[string]*string {
	described, err := k.admin.DescribeTopicConfigs(k.t.Context(), topic)
	must(k.t, err)
	must(k.t, described[0].Err)
	settings := map[string]*string{}
	for _, c := range described[0].Configs {
		if c.Source == kmsg.ConfigSourceDynamicTopicConfig {
			settings[c.Key] = c.Value
		}
	}
	return settings
}

func (k *kafkaDeployment) records(topic string) (records []recordSnapshot) {
	ctx, cancel := context.WithTimeout(k.t.Context(), waitTimeout)
	defer cancel()
	ends, err := k.admin.ListEndOffsets(ctx, topic)
	must(k.t, errors.Join(err, ends.Error()))
	total := 0
	ends.Each(func(end kadm.ListedOffset) { total += int(end.Offset) })
	k.client.AddConsumeTopics(topic)
	defer k.client.PurgeTopicsFromConsuming(topic)
	for len(records) < total {
		fetched := k.client.PollFetches(ctx)
		must(k.t, fetched.Err())
		for _, r := range fetched.Records() {
			records = append(records, recordSnapshot{r.Partition, r.Offset, r.Timestamp, r.Key, r.Value, r.Headers})
		}
	}
	return records
}

// load restores every byte, except the topic ids in marks: Kafka chooses those.
func (k *kafkaDeployment) load() {
	snapshot := decode[kafkaSnapshot](k.t, read(k.t, k.dir, "kafka.json"))
	ids := map[string]string{}
	for name, topic := range snapshot.Topics {
		ids[topic.ID] = k.createTopic(name, topic.Partitions, topic.Settings)
	}
	for name, topic := range snapshot.Topics {
		for _, was := range topic.Records {
			r := &kgo.Record{Topic: name, Partition: was.Partition, Timestamp: was.Timestamp, Key: was.Key, Value: was.Value, Headers: was.Headers}
			for recorded, created := range ids {
				r.Key = bytes.ReplaceAll(r.Key, []byte(recorded), []byte(created))
			}
			must(k.t, k.client.ProduceSync(k.t.Context(), r).FirstErr())
			if r.Offset != was.Offset {
				k.t.Fatalf("record %d of %s has the offset %d", was.Offset, name, r.Offset)
			}
		}
	}
	var offsets kadm.Offsets
	for _, o := range snapshot.Offsets {
		offsets.Add(kadm.Offset{Topic: o.Topic, Partition: o.Partition, At: o.At, LeaderEpoch: -1, Metadata: o.Ledger})
	}
	must(k.t, k.admin.CommitAllOffsets(k.t.Context(), kafkaGroup, offsets))
}
