package chaos

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/kafka"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/internal/connection/address"
)

const (
	kafkaPartitions = 6

	// kafkaSessionTimeout is the shortest session timeout that a broker allows by default.
	kafkaSessionTimeout = 6 * time.Second

	kafkaMaxBytesSetting = "max.message.bytes"
)

// kafkaSandbox is a [sandbox] on Kafka. Its source queue is the topic NAME.in, as read by the consumer group NAME.
type kafkaSandbox struct {
	url, name      string // of the broker, and of the run
	seeds          []string
	sessionTimeout time.Duration // 0 if the URL sets its own
}

func newKafkaSandbox(url, name string) (sandbox, error) {
	list, err := address.ParseList(url)
	if err != nil {
		return nil, fmt.Errorf("%w: the broker's URL: %w", broker.ErrConfig, err)
	}
	if list[0].Query().Has("instance_id") {
		return nil, fmt.Errorf("%w: leave instance_id out of the URL: the run's two consumers would share it", broker.ErrConfig)
	}
	k := kafkaSandbox{url: url, name: name}
	if !list[0].Query().Has("session_timeout") {
		k.sessionTimeout = kafkaSessionTimeout
	}
	for _, u := range list {
		k.seeds = append(k.seeds, net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "9092")))
	}
	return k, nil
}

func (k kafkaSandbox) topic() string                            { return k.name + ".in" }
func (k kafkaSandbox) queue() string                            { return k.topic() + "/" + k.name }
func (k kafkaSandbox) publishTarget() (destination, key string) { return k.topic(), "" }
func (k kafkaSandbox) servers() []string                        { return k.seeds }
func (k kafkaSandbox) forgetsDeliveries() bool                  { return false }

func (k kafkaSandbox) open(ctx context.Context, proxies string) (driver, error) {
	return k.openKafka(ctx, proxies)
}

// openKafka opens the driver. proxies maps each node to its proxy, in the encoding of [routeThroughProxy].
func (k kafkaSandbox) openKafka(ctx context.Context, proxies string) (*kafka.Broker, error) {
	conf, err := app.KafkaConfig(ctx, app.Config{URL: k.url, Namespace: k.name, Name: "holdfast-chaos"})
	if err != nil {
		return nil, err
	}
	proxyByNode, _ := url.ParseQuery(proxies) // routeThroughProxy has encoded it, so it parses
	conf.Start = kafka.StartEarliest
	conf.SessionTimeout = k.sessionTimeout
	conf.Dial = func(ctx context.Context, network, node string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, cmp.Or(proxyByNode.Get(node), node))
	}
	return kafka.Open(ctx, conf)
}

// kafkaAdmin is a connection for one step of a run.
type kafkaAdmin struct {
	*kadm.Client
	parkedTopic string // where Holdfast puts the messages that have finally failed
}

func (k kafkaSandbox) withAdmin(ctx context.Context, calls func(context.Context, kafkaAdmin) error) error {
	b, err := k.openKafka(ctx, noProxy)
	if err != nil {
		return err
	}
	defer b.Close()
	client, err := kgo.NewClient(b.ClientOptions()...)
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	parkedTopic, _ := b.ParkedPlace(k.queue())
	err = calls(ctx, kafkaAdmin{kadm.NewClient(client), parkedTopic})
	if errors.Is(err, kerr.TopicAuthorizationFailed) || errors.Is(err, kerr.GroupAuthorizationFailed) {
		return fmt.Errorf("%w: %w", broker.ErrPermission, err)
	}
	return err
}

func (k kafkaSandbox) nodes(ctx context.Context) (all []string, err error) {
	err = k.withAdmin(ctx, func(ctx context.Context, admin kafkaAdmin) error {
		nodes, err := admin.ListBrokers(ctx)
		for _, n := range nodes {
			all = append(all, net.JoinHostPort(n.Host, strconv.Itoa(int(n.Port))))
		}
		return err
	})
	return append(all, k.seeds...), err
}

// nodeFor returns the id of the group's coordinator for the fault lose-coordinator. For other faults, it returns the
// leader of the source's partition that choice selects.
func (k kafkaSandbox) nodeFor(ctx context.Context, fault string, choice int) (id int32, err error) {
	err = k.withAdmin(ctx, func(ctx context.Context, admin kafkaAdmin) error {
		if fault == loseCoordinator {
			found := admin.FindGroupCoordinators(ctx, k.name)[k.name]
			id = found.NodeID
			return found.Err
		}
		topics, err := admin.ListTopics(ctx, k.topic())
		partition := topics[k.topic()].Partitions[int32(choice%kafkaPartitions)]
		id = partition.Leader
		return cmp.Or(err, topics.Error(), partition.Err)
	})
	return id, err
}

// create makes the source topic, and waits until it can be used. With replicas 1 it takes the cluster's default
// replication.
func (k kafkaSandbox) create(ctx context.Context, replicas int) error {
	if replicas == 1 {
		replicas = -1 // Kafka's value for the default
	}
	return k.withAdmin(ctx, func(ctx context.Context, admin kafkaAdmin) error {
		_, err := admin.CreateTopic(ctx, kafkaPartitions, int16(replicas), nil, k.topic())
		for err == nil && !k.isReady(ctx, admin) {
			err = sleep(ctx, 100*time.Millisecond)
		}
		return err
	})
}

// isReady reports whether every partition's leader knows the source topic, and the group has a coordinator, which a new
// cluster lacks at first.
func (k kafkaSandbox) isReady(ctx context.Context, admin kafkaAdmin) bool {
	_, groupErr := admin.FetchOffsets(ctx, k.name)
	ends, err := admin.ListEndOffsets(ctx, k.topic())
	topicIsKnown := err == nil && ends.Error() == nil
	awaitsCoordinator := kerr.IsRetriable(groupErr)
	return topicIsKnown && !awaitsCoordinator
}

// remove deletes the run's topics. It leaves the consumer group to the broker, which forgets a group with its topics.
func (k kafkaSandbox) remove(ctx context.Context, _ string) error {
	return k.withAdmin(ctx, func(ctx context.Context, admin kafkaAdmin) error {
		topics, err := admin.ListTopics(ctx)
		if err != nil {
			return err
		}
		runTopics := slices.DeleteFunc(topics.Names(), func(name string) bool { return !strings.HasPrefix(name, k.name+".") })
		deleted, err := admin.DeleteTopics(ctx, runTopics...)
		return cmp.Or(err, deleted.Error())
	})
}

func (k kafkaSandbox) deleteParked(ctx context.Context) error {
	return k.withAdmin(ctx, func(ctx context.Context, admin kafkaAdmin) error {
		_, err := admin.DeleteTopic(ctx, admin.parkedTopic)
		return err
	})
}

// fillParked makes the parked topic refuse every record, or accept them again. A limit on the topic's size would make
// the broker delete what is there.
func (k kafkaSandbox) fillParked(ctx context.Context, full bool) error {
	limit, err := k.maxMessageSize(ctx)
	if err != nil {
		return err
	}
	limit *= 2 // a parked copy is larger than its original, by the headers that describe the failure
	if full {
		limit = 1
	}
	return k.withAdmin(ctx, func(ctx context.Context, admin kafkaAdmin) error {
		answers, err := admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Name: kafkaMaxBytesSetting, Value: new(strconv.Itoa(limit))}}, admin.parkedTopic)
		for _, a := range answers {
			err = cmp.Or(err, a.Err)
		}
		return err
	})
}

func (k kafkaSandbox) maxMessageSize(ctx context.Context) (size int, err error) {
	err = k.withAdmin(ctx, func(ctx context.Context, admin kafkaAdmin) error {
		topics, err := admin.DescribeTopicConfigs(ctx, k.topic())
		for _, t := range topics {
			if i := slices.IndexFunc(t.Configs, func(c kadm.Config) bool { return c.Key == kafkaMaxBytesSetting }); i >= 0 {
				size, err = strconv.Atoi(t.Configs[i].MaybeValue())
			}
			err = cmp.Or(t.Err, err)
		}
		return err
	})
	return size, err
}
