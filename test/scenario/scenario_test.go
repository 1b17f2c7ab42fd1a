package scenario

import (
	"flag"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/internal/testenv"
)

var (
	chosen   = flag.String("scenario", "", "scenarios for TestChosen in place of its own, separated by spaces")
	command  = flag.String("command", "", "the `path` of another holdfast for sidecars and operators, such as a released one")
	seed     = flag.Uint64("seed", 1, "chooses the scenarios of TestPairs and TestRandom")
	draws    = flag.Int("random", 40, "how many scenarios TestRandom runs")
	atOnce   = flag.Int("at-once", 4, "how many scenarios run at once")
	patience = flag.Duration("patience", time.Minute, "the time without progress that counts as a stall")
)

// regressions have each failed once.
var regressions = []string{
	"broker=kafka,batch=savepoints,order=key,verdict=crash",
	"order=strict,inbox=once,replicas=2,fault=deploys-in-outage",
	"broker=jetstream,order=strict,fault=deploys-in-outage",
	"batch=whole,order=key,inbox=sequence,verdict=aside",
	"broker=kafka,batch=whole,inbox=latest,verdict=aside",
	"batch=rollback,inbox=once,verdict=malformed",
	"broker=jetstream,batch=listed,inbox=once,verdict=retry",
	"broker=jetstream,batch=upsert,errors=classify",
	"batch=whole,errors=classify,verdict=trigger",
	"broker=jetstream,batch=whole,verdict=retry-after",
	"broker=kafka,order=strict,inbox=once,errors=classify,fault=outage",
	"runtime=worker,batch=separate,order=strict,errors=hold,fault=outage",
	"queue=existing,order=strict,verdict=retry,replicas=2",
	"broker=kafka,fault=outage",
	"broker=kafka,verdict=retry,replicas=3",
	"broker=jetstream,batch=separate,verdict=aside",
	"batch=rollback,order=key,inbox=once,errors=classify,verdict=trigger",
	"broker=jetstream,batch=whole,order=strict,key=unnamed,inbox=sequence,verdict=park,replicas=2",
	"batch=safe-each,inbox=once,errors=classify,replicas=2,fault=shared-rows",
	"broker=jetstream,batch=safe-all,order=key,inbox=sql,errors=classify,verdict=park,brake=on,replicas=2,fault=outage",
}

// samples add the features and faults that the regressions lack.
var samples = []string{
	"order=strict,inbox=once,verdict=crash",
	"broker=kafka,queue=list,inbox=once,verdict=park,replicas=3",
	"runtime=http,order=strict,inbox=sql,verdict=park,brake=on,fault=kill",
	"broker=jetstream,source=outbox,runtime=worker,batch=whole,order=key,inbox=sql,verdict=retry-after,fault=outage",
	"broker=kafka,batch=safe-all,order=strict,inbox=once,verdict=retry-written,replicas=2,fault=cut",
}

// long scenarios mostly wait, for a minute or more. Only make test-all runs them.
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

// withDefaults take each fault on defaults to every runtime and every broker, in make test-all.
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

// withBadEvents also keep the defaults. They begin with a backlog, which the others would leave no processor for.
var withBadEvents = []string{
	"broker=jetstream,runtime=go,inbox=sql,errors=plain,fault=bad-burst",
	"broker=kafka,runtime=http,inbox=sql,errors=plain,fault=bad-burst",
	"broker=rabbitmq,runtime=python,inbox=sql,errors=plain,fault=bad-burst",
	"broker=jetstream,runtime=node,inbox=sql,errors=plain,fault=bad-burst",
	"broker=kafka,runtime=http,inbox=sql,errors=plain,fault=parked-burst",
	"broker=rabbitmq,runtime=python,inbox=sql,errors=plain,fault=malformed-burst",
	"broker=jetstream,runtime=node,batch=separate,inbox=sql,errors=plain,fault=parked-burst",
	"broker=kafka,runtime=go,inbox=sql,errors=plain,fault=poison",
	"broker=jetstream,runtime=http,inbox=sql,errors=plain,fault=poison",
	"broker=jetstream,runtime=python,inbox=sql,errors=plain,fault=poison",
	"broker=rabbitmq,runtime=node,inbox=sql,errors=plain,fault=poison",
}

// onCluster take turns on three RabbitMQ nodes, in make test-all.
var onCluster = []string{
	"queue=existing,order=strict,inbox=once,replicas=2,fault=election",
	"queue=existing,order=strict,inbox=once,replicas=2,fault=election-kills-own-node",
	"queue=existing,order=strict,inbox=once,replicas=2,fault=election-stops-own-node",
	"order=strict,inbox=once,replicas=2,fault=election-kills-own-node",
}

// TestDefaults runs many scenarios at once, because each waits for five minutes or more.
func TestDefaults(t *testing.T) {
	t.Run("outages", func(t *testing.T) { playAll(t, parseAll(t, withDefaults), len(withDefaults)) })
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

func TestChosen(t *testing.T) {
	names := slices.Concat(regressions, samples)
	if *chosen != "" {
		names = strings.Fields(*chosen)
	}
	playNamed(t, names)
}

func playNamed(t *testing.T, names []string) { playAll(t, parseAll(t, names), *atOnce) }

func parseAll(t *testing.T, names []string) (all []combination) {
	for _, name := range names {
		c, err := scenarios.parse(name)
		must(t, err)
		must(t, scenarios.check(c))
		all = append(all, c)
	}
	return all
}

func TestPairs(t *testing.T) {
	t.Logf("seed %d", *seed)
	playAll(t, mixed.pairwise(*seed), *atOnce)
}

func TestRandom(t *testing.T) {
	t.Logf("seed %d", *seed)
	playAll(t, mixed.random(*seed, *draws), *atOnce)
}

// playAll does not use t.Parallel: scenarios mostly wait, so the limit is PostgreSQL's connections and not the cores.
func playAll(t *testing.T, all []combination, together int) {
	var running sync.WaitGroup
	slots := make(chan struct{}, together)
	for _, c := range all {
		slots <- struct{}{}
		running.Go(func() {
			defer func() { <-slots }()
			name := scenarios.format(c)
			t.Run(name, func(t *testing.T) { newRun(t, name).play() })
		})
	}
	running.Wait()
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
