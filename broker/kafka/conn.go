package kafka

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
)

// requestRetries gets a request past a dead node, and still reports a dead cluster within seconds.
const requestRetries = 6

// noLeaderEpoch is Kafka's value for an offset whose leader epoch is not known.
const noLeaderEpoch = -1

// backoff is the client's pause before it repeats a request: 10 ms, doubled for each try, up to a second.
func backoff(tries int) time.Duration { return wait.Backoff(tries, 10*time.Millisecond, time.Second) }

// cluster makes single requests about topics and groups.
type cluster struct {
	conf  *Config
	names names
	ctx   context.Context // the Broker's

	client *kgo.Client // for these requests; each consumer session has a client of its own
	admin  *kadm.Client

	readers     *readerIndex // which groups read each topic
	batchLimits batchLimits

	// Declaring a queue commits its group's first offsets, and a group without offsets is normally refused. declared
	// is the set of queues (of type source) that may start without: this process could not commit theirs because the
	// group had members, or has only checked the declaration.
	declared sync.Map
}

func newCluster(ctx context.Context, conf *Config) (c *cluster, err error) {
	c = &cluster{conf: conf, names: names{conf.Namespace}, ctx: ctx}
	if c.client, err = c.newClient(kgo.RequestRetries(requestRetries)); err != nil {
		return nil, err
	}
	c.admin = kadm.NewClient(c.client)
	c.readers = &readerIndex{cluster: c}
	return c, nil
}

// maxVersions caps OffsetFetch at the last version whose answer names its topics. Later versions have only topic ids,
// which the client looks up in a cache. If the cache has just dropped an id, that topic's commits seem not to exist.
func maxVersions() *kversion.Versions {
	versions := kversion.Stable()
	versions.SetMaxKeyVersion(kmsg.OffsetFetch.Int16(), 9) // topic ids begin with version 10
	return versions
}

// newClient makes a client that does not connect yet. The caller closes it.
func (c *cluster) newClient(options ...kgo.Opt) (*kgo.Client, error) {
	client, err := kgo.NewClient(slices.Concat(c.conf.connectOptions(), []kgo.Opt{
		kgo.WithContext(c.ctx), kgo.ClientID(c.conf.Name),
		kgo.DisableClientMetrics(), // send no telemetry to the broker
		kgo.RetryBackoffFn(backoff),
		kgo.MetadataMinAge(250 * time.Millisecond),   // by default, finding a partition's new leader may wait for 5 s
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), // skip the records of aborted transactions
		kgo.MaxVersions(maxVersions()),
	}, options)...)
	if err != nil {
		return nil, fmt.Errorf("%w: kafka: %w", broker.ErrConfig, err)
	}
	return client, nil
}

// callContext bounds one request.
func (c *cluster) callContext(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, c.conf.CallTimeout)
}

// topicInfo is what a broker says about a topic.
type topicInfo struct {
	name       string
	id         [16]byte // differs when a topic is deleted and made again
	partitions []kmsg.MetadataResponseTopicPartition
	operations int32 // bit 1<<op for each kmsg.ACLOperation that this user may do; <= 0 if unknown
	err        error // broker.ErrMissing, broker.ErrPermission, or a transient error
}

// allows reports whether this user has a grant on the topic. It assumes so if the broker does not say.
func (t topicInfo) allows(op kmsg.ACLOperation) bool {
	return t.operations <= 0 || t.operations&(1<<op) != 0
}

// replicas is the replication factor, or 0 if that is unknown.
func (t topicInfo) replicas() int {
	if len(t.partitions) == 0 {
		return 0
	}
	// Take the fewest, because a partition has extra replicas while it is being moved.
	byReplicas := func(a, b kmsg.MetadataResponseTopicPartition) int { return len(a.Replicas) - len(b.Replicas) }
	return len(slices.MinFunc(t.partitions, byReplicas).Replicas)
}

// describeTopics asks a broker, never a cache, and creates nothing. The results are in the order of topics.
func (c *cluster) describeTopics(ctx context.Context, topics ...string) ([]topicInfo, error) {
	return c.requestMetadata(ctx, &kmsg.MetadataRequest{IncludeTopicAuthorizedOperations: true}, topics)
}

// locateTopics is describeTopics without asking for this user's grants. Use it for repeated calls, because the question
// adds a line to a cluster's audit log for each grant that the user lacks.
func (c *cluster) locateTopics(ctx context.Context, topics ...string) ([]topicInfo, error) {
	return c.requestMetadata(ctx, &kmsg.MetadataRequest{}, topics)
}

func (c *cluster) requestMetadata(ctx context.Context, req *kmsg.MetadataRequest, topics []string) ([]topicInfo, error) {
	if c.ctx.Err() != nil {
		return nil, errClosed
	}
	ctx, cancel := c.callContext(ctx)
	defer cancel()
	for _, name := range topics {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	resp, err := req.RequestWith(ctx, c.client)
	if err != nil {
		return nil, classify("ask "+c.conf.String()+" for its topics", err)
	}
	infos := make([]topicInfo, len(topics))
	for i, name := range topics {
		// A topic that the answer leaves out counts as missing.
		t := kmsg.MetadataResponseTopic{ErrorCode: kerr.UnknownTopicOrPartition.Code}
		if at := slices.IndexFunc(resp.Topics, func(t kmsg.MetadataResponseTopic) bool { return t.Topic != nil && *t.Topic == name }); at >= 0 {
			t = resp.Topics[at]
		}
		slices.SortFunc(t.Partitions, func(a, b kmsg.MetadataResponseTopicPartition) int { return int(a.Partition - b.Partition) })
		infos[i] = topicInfo{name, t.TopicID, t.Partitions, t.AuthorizedOperations, classify("topic "+name, kerr.ErrorForCode(t.ErrorCode))}
	}
	return infos, nil
}

// describeTopic is describeTopics for one topic, whose error it returns.
func (c *cluster) describeTopic(ctx context.Context, topic string) (topicInfo, error) {
	infos, err := c.describeTopics(ctx, topic)
	if err != nil {
		return topicInfo{}, err
	}
	return infos[0], infos[0].err
}

// listTopics returns the topics that this user may describe, except Kafka's own. Of their details, only the name is
// set.
func (c *cluster) listTopics(ctx context.Context) (kadm.TopicDetails, error) {
	ctx, cancel := c.callContext(ctx)
	defer cancel()
	// A request that names no topics asks for all. c.admin has a call for that, but would answer from its cache.
	resp, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, c.client)
	if err != nil {
		return nil, classify("ask "+c.conf.String()+" for its topics", err)
	}
	topics := kadm.TopicDetails{}
	for _, t := range resp.Topics {
		if t.Topic != nil && !t.IsInternal {
			topics[*t.Topic] = kadm.TopicDetail{Topic: *t.Topic}
		}
	}
	return topics, nil
}

// topicSettings returns the settings of a topic, defaults included. The user needs the grant DescribeConfigs.
func (c *cluster) topicSettings(ctx context.Context, topic string) (map[string]string, error) {
	all, err := c.settingsOfTopics(ctx, topic)
	return all[topic], classify("read the settings of topic "+topic, err)
}

// settingsOfTopics returns settings by topic and name. With an error it returns those that it could read.
func (c *cluster) settingsOfTopics(ctx context.Context, topics ...string) (map[string]map[string]string, error) {
	ctx, cancel := c.callContext(ctx)
	defer cancel()
	resources, err := c.admin.DescribeTopicConfigs(ctx, topics...)
	all := map[string]map[string]string{}
	for _, r := range resources {
		if r.Err != nil {
			err = r.Err
		}
		all[r.Name] = map[string]string{}
		for _, setting := range r.Configs {
			all[r.Name][setting.Key] = setting.MaybeValue()
		}
	}
	return all, err
}
