//go:build servers

package scenario

import (
	"net/http"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/brake"
)

var (
	// mixed has the values that TestPairs and TestRandom combine.
	mixed = table{dimensions, slices.Concat(impossible, refused)}

	scenarios = mixed.with(onlyByName)
)

// dimensions are applied from top to bottom.
var dimensions = []dimension{
	{"broker", []value{
		{"rabbitmq", func(p *plan) { p.broker = rabbitMQ }},
		{"kafka", func(p *plan) { p.broker = apacheKafka }},
		{"jetstream", func(p *plan) { p.broker = jetStream }},
	}},
	{"queue", []value{
		{"declared", nil},
		// These were made with the broker's defaults, before anybody wanted an order.
		{"existing", func(p *plan) { p.existingQueue = "quorum" }},
		{"classic", func(p *plan) { p.existingQueue = "classic" }},
		{"list", func(p *plan) { p.moreTopics = 2 }},
	}},
	{"source", []value{
		{"producer", func(p *plan) { p.source = startProducer }},
		{"outbox", func(p *plan) { p.source = startRelay }},
	}},
	{"runtime", []value{
		{"go", func(p *plan) { p.runtime = (*service).runConsumer }},
		{"worker", func(p *plan) { p.runtime = (*service).runWorkerSidecar }},
		{"http", func(p *plan) { p.runtime = (*service).runHTTPSidecar }},
	}},
	{"batch", []value{
		{"off", nil},
		{"safe-each", func(p *plan) { p.batch = (*service).withInboxBatchEach }},
		{"safe-all", func(p *plan) { p.batch = (*service).withInboxBatchAll }},
		{"separate", func(p *plan) { p.batch = (*service).inSeparateTransactions }},
		{"whole", func(p *plan) { p.batch = (*service).allOrNothing }},
		{"upsert", func(p *plan) { p.batch = (*service).withOneUpsert }},
		{"rollback", func(p *plan) { p.batch = (*service).listErrorsAndRollBack }},
		{"listed", func(p *plan) { p.batch = (*service).listErrorsAndCommit }},
		{"savepoints", func(p *plan) { p.batch = (*service).withSavepoints }},
	}},
	{"order", []value{
		{"none", nil},
		{"key", func(p *plan) { p.ordered = true }},
		{"strict", func(p *plan) { p.strict = true }},
	}},
	{"key", []value{
		{"ordering-key", orderKey{holdfast.ByOrderingKey, "ordering_key"}.set},
		{"body", orderKey{func(m *holdfast.Message) string { return eventOf(m).key() }, "body.Account"}.set},
		{"unnamed", nil}, // Kafka's record key, or else the whole queue
	}},
	{"inbox", []value{
		{"off", nil},
		{"once", func(p *plan) { p.inbox = inboxUse{once: true} }},
		{"handle", func(p *plan) { p.inbox = inboxUse{once: true, ownsTransaction: true} }},
		{"sql", func(p *plan) { p.inbox = inboxUse{guard: onceInSQL} }},
		{"sequence", func(p *plan) { p.inbox = inboxUse{guard: inSequence, once: true} }},
		{"latest", func(p *plan) { p.inbox = inboxUse{guard: ifLatest, once: true} }},
	}},
	// How the service reports that its database is down.
	{"errors", []value{
		{"await", func(p *plan) { p.outageAnswer = "outage" }},
		{"classify", func(p *plan) { p.classify = true }},
		{"hold", func(p *plan) { p.outageAnswer = "hold" }},
	}},
	// What happens to the few flawed events.
	{"verdict", []value{
		{"done", nil},
		{"retry", flaw{while: firstAttempt, act: returns(errFlaw), answer: "retry"}.set},
		{"retry-written", flaw{while: firstAttempt, act: writeAndFail, answer: "retry"}.set},
		{"hold", flaw{while: firstCall, act: returns(holdfast.Hold(errFlaw)), answer: "hold"}.set},
		{"park", flaw{while: unfixed, act: returns(holdfast.Park(errFlaw)), answer: "park", parks: true}.set},
		{"malformed", flaw{while: unfixed, act: returns(holdfast.Malformed(errFlaw)), answer: "malformed", parks: true, beforeInbox: true}.set},
		{"retry-after", flaw{while: unfixed, act: returns(holdfast.RetryAfter(errFlaw, retryDelay)), answer: "retry", parks: true}.set},
		{"trigger", flaw{while: unfixed, act: raiseInDatabase, parks: true}.set},
		{"discard", flaw{while: always, act: returns(holdfast.Discard(errFlaw)), answer: "discard"}.set},
		{"aside", flaw{while: unfixed, act: setAside}.set},
		{"panic", flaw{while: unfixed, act: panics, parks: true}.set},
		{"crash", flaw{while: unfixed, act: exits, parks: true, crashes: true}.set},
	}},
	{"brake", []value{
		{"off", nil},
		{"on", func(p *plan) { p.brake = brake.Config{Share: 0.01, Min: 2, Probe: time.Second} }}, // the second park trips it
	}},
	{"replicas", []value{
		{"1", func(p *plan) { p.replicas = 1 }},
		{"2", func(p *plan) { p.replicas = 2 }},
		{"3", func(p *plan) { p.replicas = 3 }},
	}},
	{"fault", []value{
		{"none", nil},
		{"outage", func(p *plan) { p.faults = []fault{outage} }},
		{"deploy", func(p *plan) { p.faults = []fault{deploy} }},
		{"kill", func(p *plan) { p.faults = []fault{kill} }},
		{"cut", func(p *plan) { p.faults = []fault{cut} }},
		{"outage-then-deploy", func(p *plan) { p.faults = []fault{outage, deploy} }},
		{"deploys-in-outage", func(p *plan) { p.faults = []fault{deploysInOutage} }},
	}},
}

// onlyByName are further values. Their pairs would take hours, so they run only in scenarios that name them.
var onlyByName = map[string][]value{
	"queue": {
		{"drops-routing-key", func(p *plan) { p.urlQuery = "?keep_routing_key=false" }},
		{"unordered", func(p *plan) { p.urlQuery = "?ordered=false" }},
		{"limited-hold", func(p *plan) { p.limitsHold = true }},
	},
	"runtime": {
		{"fastapi", func(p *plan) { p.runtime = (*service).runFastAPISidecar }},
		{"python", func(p *plan) { p.runtime = withPackage("python3", "-B", "testdata/with_package.py") }},
		{"python-pool", func(p *plan) { p.runtime = (*service).runPythonWithPool }},
		{"node-pool", func(p *plan) { p.runtime = (*service).runNodeWithPool }},
		{"node", func(p *plan) { p.runtime = withPackage("node", "testdata/with_package.js") }},
	},
	"errors": {
		{"plain", func(p *plan) { p.outageAnswer = plainError }},
		{"health-check", func(p *plan) {
			p.outageAnswer = plainError
			p.healthCheck = true
		}},
	},
	"fault": {
		{"shared-rows", sharing(func(e event) int { return e.Account })},
		{"shared-rows-across-keys", sharing(func(e event) int { return (e.Account*e.N + e.N/2) % accounts })},
		{"long-outage", lasting(longOutage)},
		{"deploy-in-pause", func(p *plan) {
			p.steered = true
			p.faults = []fault{deployInPause}
		}},
		{"rate-limit", lasting(rateLimit)},
		{"sick-tenant", lasting(sickTenant)},
		{"replica-500", lasting(sickReplica(http.StatusInternalServerError))},
		{"replica-503", lasting(sickReplica(http.StatusServiceUnavailable))},
		{"replica-hangs", func(p *plan) {
			lasting(sickReplica(noAnswer))(p)
			p.policy.Timeout = 10 * time.Second
		}},
		// These leave the schedule and the brake on their defaults, and set the number of replicas.
		{"busy-outage", onDefaults(2, outageWithTraffic(time.Second))},
		{"quiet-outage", onDefaults(2, outageWithTraffic(10*time.Second))},
		{"broken-replica", onDefaults(3, brokenReplica)},
		{"bad-deploy", onDefaults(2, badDeploy)},
		{"bad-burst", badEvents{count: 300, oneIn: 1}.set},
		{"parked-burst", refusedBurst(holdfast.Park(errFlaw), "park")},
		{"malformed-burst", refusedBurst(holdfast.Malformed(errFlaw), "malformed")},
		{"poison", badEvents{count: 10, oneIn: 33}.set},
		// The node of the queue's leader goes down. The working replica is connected to another one, unless the name says so.
		{"election", election{end: killNode}.set},
		{"election-kills-own-node", election{end: killNode, ownNode: true}.set},
		{"election-stops-own-node", election{end: stopNode, ownNode: true}.set},
	},
}

const (
	elections    = "fault=election|election-kills-own-node|election-stops-own-node "
	troubles     = "fault=rate-limit|sick-tenant|replica-500|replica-503|replica-hangs "
	serviceFails = "fault=busy-outage|quiet-outage|broken-replica|bad-deploy "
	defaultsOnly = "fault=busy-outage|quiet-outage|broken-replica|bad-deploy|bad-burst|parked-burst|malformed-burst|poison "
)

// holds shorten Policy.Hold where the manual says that a message waits for all of it. The first match counts.
// All other scenarios keep the default of ten minutes, so a needless hold is a stall.
var holds = []struct {
	when selector
	hold time.Duration
	laps int
}{
	{defaultsOnly + "errors=plain", holdOnDefaults, 0},
	{"verdict=trigger errors=classify", retryDelay, 0}, // it is parked only after its last lap
	{"errors=hold order!=strict", time.Second, 100},
	{"verdict=hold order!=strict", time.Second, 100},
}

// impossible combinations cannot be written, or are a bug of the service that Holdfast cannot see.
var impossible = []rule{
	{"queue=classic broker!=rabbitmq", "only RabbitMQ has classic queues"},
	{"queue=drops-routing-key broker!=rabbitmq", "only RabbitMQ has routing keys"},
	{"queue=limited-hold broker!=rabbitmq", "only RabbitMQ has policies"},
	{"queue=list broker!=kafka", "only Kafka has lists of topics"},
	{"queue=unordered broker!=kafka", "only Kafka keeps the order of keys unasked"},
	{"queue=existing broker=kafka", "every topic keeps the order of its keys"},
	{"replicas=3 broker!=kafka", "only on Kafka can a copy wait at a third replica while its key moves"},
	{"replicas=3 queue=classic|existing", "Kafka has no such queues"},
	{elections + "broker!=rabbitmq", "the cluster is RabbitMQ's"},
	{troubles + "batch!=off", "the service has these troubles only with single messages"},
	{troubles + "runtime=worker|python|node", "the service has these troubles only in Go and over HTTP"},
	{defaultsOnly + "errors!=plain|health-check", "these faults are about a handler that gives no verdict"},
	{defaultsOnly + "brake=on", "a chosen brake is no default"},
	{"fault=bad-deploy runtime=go", "only the sidecar has a brake by default"},
	{"errors=plain|health-check runtime=worker", "a worker always gives a verdict"},
	{"order=key key=unnamed", "that is no order"},
	{"runtime!=go batch!=off|separate|whole", "these are forms of a Go handler"},
	{"runtime=worker|python|node batch=whole verdict=discard", "the worker itself discards its whole line"},
	{"inbox=handle batch!=off", "inbox.Handle takes one message"},
	{"runtime!=go inbox=once|handle|sequence|latest", "these are Go functions"},
	{"runtime!=go verdict=aside|panic", "these exist only in Go"},
	{"runtime!=go errors=classify", "Classify is a Go function"},
	{"batch=rollback inbox=off|sql", "only package inbox can tell Holdfast of the rollback"},
	{"batch=listed inbox=sql", "the service itself commits the record of a failed message"},
	{"batch=listed verdict=retry-written", "the service itself commits the effect of a failed message"},
	{"inbox=sql verdict=aside", "the service itself commits the record of a message that it has not applied"},
	{"errors=classify verdict=trigger fault!=none|deploy|kill|cut", "laps that a test can wait for are over before the outage is"},
	{"inbox=sequence verdict=discard", "a discarded event leaves a gap for ever"},
}

// refused combinations make Holdfast fail at the start. The reason is a part of its error.
var refused = []rule{
	{"order=strict queue=classic", "cannot keep a strict order"},
	{"order=strict queue=existing broker=jetstream", "MaxAckPending 1"},
	{"runtime=http batch=separate", "--worker"},
	{"runtime=http batch=whole", "--worker"},
}

// limits are the only findings that pass. Each is a limit that the manual states.
var limits = []limit{
	{lost, "verdict=discard", wasDiscarded, "reference/guarantees.md: a discard drops the message"},
	{lost, "inbox=latest", isSuperseded, "outbox/inbox.md: Latest drops an event if a newer one was applied"},

	{appliedTwice, "inbox=off fault=kill|cut", anyEvent, "reference/guarantees.md: the acknowledgement was lost"},
	{appliedTwice, "inbox=off verdict=crash", anyEvent, "reference/guarantees.md: the acknowledgement was lost"},
	{appliedTwice, "inbox=off", metOutage, "reference/guarantees.md: the answer to the commit was lost, so the handler failed"},
	{appliedTwice, "inbox=off batch=separate verdict=panic", sharedCallWithFlaw, "consume/order.md: a batch that panics runs again in halves"},

	{innocentParked, serviceFails + "errors=plain", isSample, "consume/when-a-handler-fails.md: each process parks a few samples, so that the error shows"},

	{outOfOrder, unguarded + "order=none broker!=kafka", anyEvent, "consume/order.md: nobody asked for an order"},
	{outOfOrder, unguarded + "order=none queue=unordered", anyEvent, "brokers/kafka.md: the URL turns the order off"},
	{outOfOrder, unguarded, wasReplayed, "consume/order.md: a replay runs after later messages"},
	{outOfOrder, unguarded + "order!=strict", isFlawed, "consume/order.md: later messages pass a failed one that cannot wait any longer"},
	{outOfOrder, unguarded + "order!=strict fault=long-outage", steppedAside, "consume/order.md: without a health check, a message is postponed now and then"},
	{outOfOrder, unguarded + troubles + "order!=strict", metOutage, "consume/order.md: later messages pass a retried one that cannot wait any longer"},
	{outOfOrder, unguarded + serviceFails + "order!=strict errors=plain", metOutage, "consume/order.md: later messages pass a retried one that cannot wait any longer"},
	{outOfOrder, unguarded + "order!=strict errors=hold", metOutage, "consume/order.md: later messages pass a held one that cannot wait any longer"},
	{outOfOrder, unguarded + "order!=strict errors=classify verdict=hold", metOutage, "consume/order.md: without a health check, a message is postponed now and then"},
	{outOfOrder, unguarded + "order!=strict runtime!=go verdict=hold", metOutage, "consume/order.md: without a health check, a message is postponed now and then"},
	{outOfOrder, unguarded + "order!=strict fault=deploys-in-outage", metOutage, "consume/when-a-handler-fails.md: the message that ran into the outage can return behind later ones"},
	{outOfOrder, unguarded + "order!=strict batch=whole|upsert|safe-all verdict=hold|retry-after", sharedCallWithFlaw, "consume/order.md: these apply to the whole batch"},
	{outOfOrder, unguarded + "order!=strict batch=whole runtime=worker|python|node", sharedCallWithFlaw, "consume/order.md: the worker has failed each message of the batch, and later ones can pass those"},
	{outOfOrder, unguarded + "order!=strict batch=rollback verdict=trigger errors!=classify", sharedCallWithFlaw, "consume/order.md: the handler has marked them as failed, and later ones can pass those"},
	{outOfOrder, unguarded + "order=key broker!=kafka replicas=2", anyEvent, "consume/order.md: each consumer orders only what it gets"},
	{outOfOrder, unguarded + "order=key broker!=kafka fault!=none|outage", anyEvent, "consume/order.md: prefetched messages come back late"},
	{outOfOrder, unguarded + "order=key broker!=kafka verdict=crash", anyEvent, "consume/order.md: prefetched messages come back late"},
	{outOfOrder, unguarded + "order=key broker!=kafka brake=on", anythingParked, "consume/order.md: prefetched messages come back late"},

	{concurrent, "order=none broker!=kafka", anyEvent, "consume/order.md: nobody asked for an order"},
	{concurrent, "order=none queue=unordered", anyEvent, "brokers/kafka.md: the URL turns the order off"},
	{concurrent, "order=key broker!=kafka replicas=2", onOtherReplica, "consume/order.md: each consumer orders only what it gets"},
	{concurrent, "fault=cut|election-kills-own-node|election-stops-own-node", wasTakenOver, "consume/order.md: a handler whose connection was lost can still be running"},
}

// unguarded services apply an event whenever it arrives.
const unguarded = "inbox!=sequence|latest "
