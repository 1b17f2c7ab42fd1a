//go:build servers

package kafka

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/testenv"
	"github.com/holdfast-mq/holdfast/internal/testenv/brokertest"
)

var versions = map[string]string{"kafka3": "Kafka 3.9", "kafka4": "Kafka 4.4"}

func TestSuite(t *testing.T) {
	testenv.EachKafkaAlone(t, func(t *testing.T, k testenv.Kafka) {
		e := &suiteEnv{cluster: newCluster(t, k)}
		found.Add(brokertest.Run(t, e.env()))
	})
}

type suiteEnv struct {
	*cluster
	turns   sync.Map // an *atomic.Int32 for each queue with two partitions
	drivers sync.Map // the first of each case
}

func (e *suiteEnv) env() brokertest.Env {
	many := map[string]any{}
	for i := range 20_000 {
		many[fmt.Sprint("h", i)] = "v"
	}
	return brokertest.Env{
		Name:         versions[e.Name],
		Capabilities: broker.Capabilities{Delay: true, Hold: true, Stamp: true, FreeRelease: true, Counts: true, Exact: true, Order: broker.OrderKey},
		Open: func(t *testing.T) broker.Broker {
			d := e.open(t)
			e.drivers.LoadOrStore(t, d)
			t.Cleanup(func() { e.drivers.Delete(t) })
			return d
		},
		NewQueue: func(t *testing.T) string { return e.newQueue(t, 1) },
		NewPartitionedQueue: func(t *testing.T) string {
			queue := e.newQueue(t, 2)
			e.turns.Store(queue, new(atomic.Int32))
			return queue
		},
		RecreateQueue: func(t *testing.T, queue string) {
			topic, _ := split(queue)
			e.createTopic(t, topic, 1)
			e.commit(t, queue, 0, "")
		},
		DeleteQueue: func(t *testing.T, queue string) {
			topic, _ := split(queue)
			e.deleteTopics(topic)
			testenv.Eventually(t, patience, "the topic is gone", func() bool { return !e.exists(t, topic) })
		},
		Publish:      func(t *testing.T, queue string, m *broker.Message) { e.publish(t, queue, "", m) },
		PublishKeyed: e.publish,
		PublishVia: func(t *testing.T, queue string, m *broker.Message) (exchange, key string) {
			e.publish(t, queue, "order-1", m)
			topic, _ := split(queue)
			return topic, "order-1"
		},
		Parked: func(queue string) string { return ownTopic(queue, "parked") },
		Hold:   func(queue string) string { return ownTopic(queue, "hold") },
		Cut:    func(t *testing.T, b broker.Broker) { b.(*driver).cut(t) },
		Freeze: func(t *testing.T, b broker.Broker) func() {
			b.(*driver).disconnect()
			b.(*driver).expel(t)
			return b.(*driver).reconnect
		},
		Restart:      e.restartAndEndSessions,
		RestartTakes: 5 * time.Second,
		AssignsIDs:   true, ResumesScans: true, AnyKey: true, Slow: 4,
		LargestBody:    1_048_500,
		LargestHeaders: []map[string]any{{"long": strings.Repeat("x", 1_048_400)}, many},
		Headers:        map[string]any{"text": "grüße", "empty": ""},
		Without: map[string]string{
			"Block":             "Kafka has no alarm that blocks publishers",
			"NewTransientQueue": "a topic outlives its consumers",
			"NewLimitedQueue":   "a consumer group has no delivery limit",
			"DeadLetter":        "Kafka moves no record of a consumer group by itself",
		},
	}
}

// restartAndEndSessions restarts the server. The suite then expects a new session, but a member of a group can outlast
// a restart, so the sessions from before it are expelled.
//
// A session that was opened since then is left alone. It may not have joined yet, while the group still lists the old
// member under the same client id. Expelling that member would not end the new session, and the cut would wait in vain.
func (e *suiteEnv) restartAndEndSessions(t *testing.T) {
	first, _ := e.drivers.Load(t)
	d := first.(*driver)
	before := d.sessionsSoFar()
	e.Restart(t)
	d.cutSessions(t, before)
}

func (e *suiteEnv) publish(t *testing.T, queue, key string, m *broker.Message) {
	topic, _ := split(queue)
	r := &kgo.Record{Topic: topic, Value: append([]byte{}, m.Body...), Timestamp: m.Timestamp}
	// A keyed record gets the client's time. Without one it would count as near its retention, and be parked and not held.
	if m.Timestamp.IsZero() && key == "" {
		r.Timestamp = time.UnixMilli(-1) // Kafka's "no timestamp"
	}
	if key != "" {
		r.Key = []byte(key)
	}
	if turn, ok := e.turns.Load(queue); ok {
		r.Partition = turn.(*atomic.Int32).Add(1) % 2
	}
	for name, value := range m.Headers {
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: name, Value: fmt.Append([]byte{}, value)})
	}
	for name, value := range map[string]string{
		"message-id": m.ID, "correlation-id": m.CorrelationID, "reply-to": m.ReplyTo, "content-type": m.ContentType,
		"content-encoding": m.ContentEncoding, "message-type": m.Type, "app-id": m.AppID,
	} {
		if value != "" {
			r.Headers = append(r.Headers, kgo.RecordHeader{Key: name, Value: []byte(value)})
		}
	}
	if err := e.client.ProduceSync(context.Background(), r).FirstErr(); err != nil {
		t.Errorf("publish: %v", err)
	}
}
