//go:build servers

package gcppubsub

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"cloud.google.com/go/pubsub/v2/pstest"

	"github.com/holdfast-mq/holdfast/broker"
	driver "github.com/holdfast-mq/holdfast/broker/gcppubsub"
	"github.com/holdfast-mq/holdfast/internal/testenv/brokertest"
	"github.com/holdfast-mq/holdfast/internal/testenv/tier"
	"github.com/holdfast-mq/holdfast/test/brokers/conformance/ledger"
)

var found ledger.Run

// TestMain lets several cases run at once, unless told otherwise: they mostly
// wait. The server is told to take the short ack deadlines of the suite.
func TestMain(m *testing.M) {
	flag.Parse()
	project = cmp.Or(*ownProject, project)
	given := false
	flag.Visit(func(f *flag.Flag) { given = given || f.Name == "test.parallel" })
	if !given {
		_ = flag.Set("test.parallel", "32")
	}
	pstest.SetMinAckDeadline(time.Second)
	os.Exit(found.End(m.Run()))
}

// kinds are the configurations of sources that the suite runs on.
func kinds() (all []sourceKind) {
	for _, mode := range []driver.Mode{driver.ModePull, driver.ModeStreaming} {
		for _, ordering := range []bool{false, true} {
			for _, policy := range []bool{true, false} {
				all = append(all, sourceKind{mode, ordering, policy})
			}
		}
	}
	return all
}

func TestPubSub(t *testing.T) {
	for _, k := range kinds() {
		plain, opposite := k == sourceKind{mode: driver.ModePull}, k == sourceKind{driver.ModeStreaming, true, true}
		if !tier.Slow && !opposite && !plain {
			continue
		}
		t.Run(k.String(), func(t *testing.T) {
			t.Parallel() // each has a server of its own
			s := newTestEnv(t, k)
			s.front.steady.Store(true)
			suite := env(s)
			suite.OnlyContract = opposite
			result := brokertest.Run(t, suite)
			result.Broker = "pstest"
			found.Add(result)
		})
	}
}

// largest are as many attributes as Pub/Sub takes, and as long ones.
func largest() []map[string]any {
	many, long := map[string]any{}, map[string]any{}
	for i := range 100 {
		many[fmt.Sprint("own-", i)] = "v"
		long[fmt.Sprintf("%0256d", i)] = strings.Repeat("v", 1024)
	}
	return []map[string]any{many, long}
}

func env(s *testEnv) brokertest.Env {
	caps := broker.Capabilities{Delay: true, Hold: true, Replies: true, Stamp: true, PrivateCopies: true}
	if s.policy {
		caps.Attempts, caps.Counts, caps.NativeLimit = true, true, maxAttempts
	} else {
		caps.FreeRelease, caps.Unenforceable = true, driver.Unenforceable
	}
	if s.ordering {
		caps.Order = broker.OrderKey
	}
	e := brokertest.Env{
		Name: "Pub/Sub " + s.String(), Capabilities: caps,
		Open: s.open, NewQueue: s.newQueue, RecreateQueue: s.recreateQueue, DeleteQueue: s.deleteQueue,
		Publish: s.publish, PublishVia: s.publishVia, DeadLetter: s.deadLetter, NewLongLeaseQueue: s.newLongLeaseQueue,
		PublishUnkeyed: func(t *testing.T, queue string, m *broker.Message) { s.send(t, queue, "", m) },
		Parked:         func(queue string) string { return queue + "-parked" },
		Hold:           func(queue string) string { return queue + "-hold" },
		Cut:            s.cut,
		LargestBody:    maxRequest - 200, // a request takes 10 MB, and has the name of a topic, too
		Added:          []string{driver.HeaderMessageID},
		AssignsIDs:     true,
		Unordered:      true,
		WaitsInPlace:   s.ordering,
		LargestHeaders: largest(),
		Headers:        map[string]any{"text": "naïve – 漢字 – 🎈", "empty": ""},
		Without: map[string]string{
			"Restart":           "pstest keeps nothing over a restart",
			"Block":             "Pub/Sub has no state in which publishes wait",
			"NewTransientQueue": "a subscription is never deleted under a hold",
			"NewLimitedQueue":   "a source with a limit has a dead-letter policy, which other configurations have",
		},
		Slow: 3,
	}
	if s.policy {
		e.NewLimitedQueue = s.newLimitedQueue
	}
	return e
}
