//go:build slow

package scenario

import (
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/internal/testenv"
)

// long scenarios mostly wait, for a minute or more.
var long = []string{
	"broker=kafka,inbox=once,errors=classify,replicas=3,fault=long-outage",
	"runtime=http,inbox=sql,fault=long-outage",
	"broker=jetstream,order=strict,inbox=once,errors=classify,fault=long-outage",
	"broker=kafka,runtime=http,inbox=sql,replicas=3,fault=replica-500",
	"broker=kafka,runtime=http,inbox=sql,replicas=3,fault=replica-503",
	"broker=kafka,runtime=http,inbox=sql,replicas=2,fault=replica-hangs",
	"broker=kafka,order=strict,inbox=once,replicas=2,fault=replica-hangs",
	"runtime=http,inbox=sql,replicas=2,fault=replica-503",
	"runtime=http,replicas=2,fault=rate-limit",
	"broker=kafka,runtime=http,fault=rate-limit",
	"broker=jetstream,fault=rate-limit",
	"order=strict,replicas=2,fault=deploy-in-pause",
	"broker=kafka,order=strict,replicas=2,fault=deploy-in-pause",
	"broker=kafka,runtime=http,replicas=2,fault=deploy-in-pause",
	"broker=jetstream,batch=safe-each,inbox=once,fault=deploy-in-pause",
	"runtime=worker,batch=whole,fault=deploy-in-pause",
	"runtime=http,fault=sick-tenant",
	"broker=kafka,replicas=2,fault=sick-tenant",
	"batch=safe-each,inbox=once,errors=classify,replicas=2,fault=shared-rows-across-keys",
	"queue=drops-routing-key,batch=safe-each,inbox=once,verdict=retry-after,replicas=2,fault=kill",
	"queue=drops-routing-key,order=strict,inbox=once,verdict=park,replicas=2,fault=outage",
	"queue=drops-routing-key,runtime=http,inbox=sql,verdict=hold,fault=deploy",
	"queue=limited-hold,inbox=once,errors=hold,verdict=hold,replicas=2,fault=outage-then-deploy",
}

// withDefaults take each fault on defaults to every runtime and every broker.
var withDefaults = []string{
	"broker=rabbitmq,runtime=go,inbox=sql,errors=plain,fault=busy-outage",
	"broker=kafka,runtime=http,inbox=sql,errors=plain,fault=busy-outage",
	"broker=jetstream,runtime=python,inbox=sql,errors=plain,fault=busy-outage",
	"broker=rabbitmq,runtime=node,inbox=sql,errors=plain,fault=busy-outage",
	"broker=kafka,runtime=go,inbox=sql,errors=plain,fault=quiet-outage",
	"broker=jetstream,runtime=http,inbox=sql,errors=plain,fault=quiet-outage",
	"broker=rabbitmq,runtime=python,inbox=sql,errors=plain,fault=quiet-outage",
	"broker=kafka,runtime=node,inbox=sql,errors=plain,fault=quiet-outage",
	"broker=kafka,runtime=go,inbox=sql,errors=health-check,fault=busy-outage",
	"broker=rabbitmq,runtime=http,inbox=sql,errors=health-check,fault=busy-outage",
	"broker=jetstream,runtime=python,inbox=sql,errors=health-check,fault=busy-outage",
	"broker=rabbitmq,runtime=go,inbox=sql,errors=health-check,fault=quiet-outage",
	"broker=kafka,runtime=node,inbox=sql,errors=health-check,fault=quiet-outage",
	"broker=rabbitmq,runtime=go,inbox=sql,errors=plain,fault=broken-replica",
	"broker=kafka,runtime=http,inbox=sql,errors=plain,fault=broken-replica",
	"broker=rabbitmq,runtime=python,inbox=sql,errors=plain,fault=broken-replica",
	"broker=jetstream,runtime=node,inbox=sql,errors=plain,fault=broken-replica",
	"broker=rabbitmq,runtime=http,inbox=sql,errors=plain,fault=bad-deploy",
	"broker=kafka,runtime=python,inbox=sql,errors=plain,fault=bad-deploy",
	"broker=jetstream,runtime=node,inbox=sql,errors=plain,fault=bad-deploy",
}

// withBadBursts also keep the defaults. Their healthy events wait behind hundreds of failing calls, so other scenarios
// must leave them the processor. Each of the few accounts gets a bad event, so with Kafka's order of keys, all healthy
// ones would rightly wait.
var withBadBursts = []string{
	"broker=jetstream,runtime=go,inbox=sql,errors=plain,fault=bad-burst",
	"broker=kafka,queue=unordered,runtime=http,inbox=sql,errors=plain,fault=bad-burst",
	"broker=rabbitmq,runtime=python,inbox=sql,errors=plain,fault=bad-burst",
	"broker=jetstream,runtime=node,inbox=sql,errors=plain,fault=bad-burst",
}

// withBadEvents also keep the defaults. They begin with a backlog, which the outages would leave no processor for.
var withBadEvents = []string{
	"broker=kafka,runtime=http,inbox=sql,errors=plain,fault=parked-burst",
	"broker=rabbitmq,runtime=python,inbox=sql,errors=plain,fault=malformed-burst",
	"broker=jetstream,runtime=node,batch=separate,inbox=sql,errors=plain,fault=parked-burst",
	"broker=kafka,queue=unordered,runtime=go,inbox=sql,errors=plain,fault=poison",
	"broker=jetstream,runtime=http,inbox=sql,errors=plain,fault=poison",
	"broker=jetstream,runtime=python,inbox=sql,errors=plain,fault=poison",
	"broker=rabbitmq,runtime=node,inbox=sql,errors=plain,fault=poison",
}

// onCluster take turns on three RabbitMQ nodes.
var onCluster = []string{
	"queue=existing,order=strict,inbox=once,replicas=2,fault=election",
	"queue=existing,order=strict,inbox=once,replicas=2,fault=election-kills-own-node",
	"queue=existing,order=strict,inbox=once,replicas=2,fault=election-stops-own-node",
	"order=strict,inbox=once,replicas=2,fault=election-kills-own-node",
}

// TestDefaults runs many scenarios at once, because each waits for five minutes or more.
func TestDefaults(t *testing.T) {
	t.Run("outages", func(t *testing.T) { playAll(t, parseAll(t, withDefaults), len(withDefaults)) })
	t.Run("bad_bursts", func(t *testing.T) { playAll(t, parseAll(t, withBadBursts), len(withBadBursts)) })
	t.Run("bad_events", func(t *testing.T) { playAll(t, parseAll(t, withBadEvents), len(withBadEvents)) })
}

func TestLong(t *testing.T) {
	t.Parallel()
	playNamed(t, long)
}

func TestLongOnACluster(t *testing.T) {
	t.Parallel()
	for _, name := range onCluster {
		playNamed(t, []string{name})
	}
}

func TestPairs(t *testing.T) {
	t.Logf("seed %d", *seed)
	playAll(t, mixed.pairwise(*seed), *atOnce)
}

func TestRandom(t *testing.T) {
	t.Logf("seed %d", *seed)
	playAll(t, mixed.random(*seed, *draws), *atOnce)
}

func TestRefusedAtTheStart(t *testing.T) {
	for _, refusal := range refused {
		name := strings.ReplaceAll(string(refusal.when), " ", ",")
		t.Run(name, func(t *testing.T) {
			r := newRun(t, name)
			r.send = r.source(r)
			r.sendRound()
			r.startReplicas()
			testenv.Eventually(t, *patience, "the replica gives up", func() bool { return r.log.failure() != nil })
			if r.log.count("", refusal.reason) == 0 {
				t.Errorf("its error does not say %q", refusal.reason)
			}
			if calls := r.db.number("SELECT count(*) FROM calls"); calls > 0 {
				t.Errorf("it has handled %d messages", calls)
			}
		})
	}
}
