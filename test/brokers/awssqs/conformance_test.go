//go:build servers

package awssqs

import (
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"os"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/testenv/brokertest"
	"github.com/holdfast-mq/holdfast/internal/testenv/tier"
	"github.com/holdfast-mq/holdfast/test/brokers/conformance/ledger"
)

var found ledger.Run

// TestMain lets several cases run at once: they mostly wait.
func TestMain(m *testing.M) {
	flag.Parse()
	setFlagDefault("test.parallel", "16")
	http.DefaultTransport.(*http.Transport).MaxIdleConnsPerHost = 100 // of the proxies
	code := found.End(m.Run())
	endServers(code)
	os.Exit(code)
}

// setFlagDefault sets a flag that was not given.
func setFlagDefault(name, value string) {
	given := false
	flag.Visit(func(f *flag.Flag) { given = given || f.Name == name })
	if !given {
		_ = flag.Set(name, value)
	}
}

// TestKumo runs the suite on the emulator in this process.
func TestKumo(t *testing.T) {
	t.Parallel()
	runOnEachQueueKind(t, emulatorConfig{name: "kumo", url: kumoURL(t), groupLease: lease, slow: 3})
}

// emulatorConfig is an emulator that the suite runs on.
type emulatorConfig struct {
	name       string        // as the ledger shows it
	suffix     string        // of its rows
	url        string        // where it answers
	groupLease time.Duration // of FIFO queues
	slow       float64       // as the suite has it

	starvesGroups bool // see TestWhichEmulatorStarvesMessageGroups
}

// ordinaryDay has no duplicates and no refusals, because the suite counts deliveries.
var ordinaryDay = behaviour{roundTrip: 10 * time.Millisecond, slow: 0.02, empty: 0.15, short: 0.3, reorder: true, countLag: 50 * time.Millisecond, fillsPrefetch: true}

// runOnEachQueueKind runs the suite on each kind of queue of an emulator.
func runOnEachQueueKind(t *testing.T, e emulatorConfig) {
	t.Helper()
	for _, fifo := range []bool{false, true} {
		for _, sns := range []bool{false, true} {
			if fifo != sns && !tier.Slow {
				continue
			}
			name := map[bool]string{false: "SQS standard ", true: "SQS FIFO "}[fifo] + map[bool]string{false: "raw", true: "SNS"}[sns]
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				url, day := e.url, ordinaryDay
				if fifo { // hundreds of messages take a receive each, one after the other
					day.roundTrip, day.slow = 0, 0
				}
				if !sns { // the envelopes run on the bare emulator
					url = newContractLayer(t, url, day).url
				}
				s := newTestEnv(t, url, fifo)
				s.sns = sns
				if fifo {
					s.lease = e.groupLease
				}
				suite := env(name+e.suffix, s)
				suite.Slow = e.slow
				suite.OnlyContract = fifo
				suite.Starves = fifo && e.starvesGroups
				result := brokertest.Run(t, suite)
				result.Broker = e.name
				found.Add(result)
			})
		}
	}
}

func env(name string, s *testEnv) brokertest.Env {
	e := brokertest.Env{
		Name:            name,
		Capabilities:    broker.Capabilities{Delay: true, Hold: true, Stamp: true, Counts: true, Attempts: true},
		Open:            s.open,
		OpenLongLease:   s.openLongLease,
		NewQueue:        s.newQueue,
		RecreateQueue:   s.recreateQueue,
		DeleteQueue:     s.deleteQueue,
		Publish:         s.publish,
		Parked:          companionName(parkedSuffix),
		Hold:            companionName(holdSuffix),
		Cut:             s.cut,
		NewLimitedQueue: s.newLimitedQueue,
		Unordered:       true, // each message has a group of its own
		WaitsInPlace:    s.fifo,
		BlindConsumers:  true,
		AssignsIDs:      true,
		OpenWay:         true,
		LargestHeaders:  []map[string]any{manyAttributes(10)},
		LargestBody:     1 << 20, // what SQS takes in all
		Headers: map[string]any{
			"text": "naïve – 漢字 – 🎈", "number": json.Number("12.50"), "bytes": []byte{0, 1, 0xff},
		},
		Without: map[string]string{
			"Restart":           "the emulators keep nothing over a restart",
			"DeadLetter":        "kumo does not say from which queue it has moved a message",
			"Block":             "SQS has no state in which publishes wait",
			"PublishVia":        "SQS knows queues only",
			"NewTransientQueue": "an SQS queue stays until somebody deletes it",
		},
	}
	if s.sns {
		e.LargestBody = snsLargest
	}
	return e
}

// manyAttributes are so many attributes.
func manyAttributes(n int) map[string]any {
	headers := map[string]any{}
	for i := range n {
		headers[fmt.Sprintf("own-%d", i)] = "v"
	}
	return headers
}
