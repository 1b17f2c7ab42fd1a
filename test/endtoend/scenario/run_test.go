//go:build servers

package scenario

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/simulation/supervise"
	"github.com/holdfast-mq/holdfast/internal/base/netfault"
	"github.com/holdfast-mq/holdfast/internal/consumer/defaults"
	"github.com/holdfast-mq/holdfast/internal/testenv"
)

const (
	accounts       = 8
	eventsPerRound = 2 // of each account, one right after the other
	roundSize      = accounts * eventsPerRound
	minRounds      = 3

	pollInterval = 100 * time.Millisecond
	attachedLine = "holdfast: " + string(holdfast.EventAttached)
)

// run is one scenario, with its own queue, database and processes. Only the test's goroutine uses it.
type run struct {
	*plan
	t      *testing.T
	name   string        // of the database, and of the exchange, stream or topic
	config processConfig // without the proxies
	db     *database
	driver driver
	log    runLog

	databaseProxy *netfault.Proxy
	brokerProxies []*netfault.Proxy       // one for each replica
	running       []*supervise.Supervisor // the replicas
	firstNode     string                  // on a cluster, the address that replica 1 tries first

	paused atomic.Bool // by an operator

	send       func([]event)
	sentEvents int
	evidence   evidence
	timedOut   bool
}

func newRun(t *testing.T, scenario string) *run {
	t.Helper()
	p, err := newPlan(scenario)
	must(t, err)
	r := &run{plan: p, t: t, name: "scenario" + testenv.RandomName(10)}
	r.evidence.parked = map[event]holdfast.Reason{}
	r.db = newDatabase(t, r.name)
	r.config = processConfig{Scenario: scenario, Command: *command, DatabaseURL: r.db.url.String(), CallLogURL: r.db.url.String()}
	if *command == "" {
		r.config.Command = testenv.Command(t)
	}
	r.broker.create(r)
	if r.steered {
		r.startServe()
	}
	t.Cleanup(r.explainFailure)
	return r
}

// play sends events before, during and after the faults. Then it fixes the flaw, replays, and asks the judge.
func (r *run) play() {
	r.begin()
	for _, inject := range r.faults {
		r.awaitOutcomes()
		r.db.blockHandlers()
		r.sendRound()
		r.await("a handler runs", r.db.hasBlockedHandler)
		r.log.add("test", "a fault begins")
		inject(r)
	}
	for r.sentEvents < minRounds*roundSize {
		r.sendRound()
	}
	r.fixAndReplay()
	for _, replica := range r.running {
		replica.Stop()
	}
	must(r.t, r.log.failure())
	r.report()
}

func (r *run) begin() {
	r.send = r.source(r)
	r.sendRound()
	r.startReplicas()
	for _, replica := range r.running {
		r.await(replica.Name+" is attached", func() bool { return r.log.count(replica.Name, attachedLine) > 0 })
	}
}

func (r *run) startReplicas() {
	config := r.config
	r.brokerProxies = make([]*netfault.Proxy, r.replicas)
	r.databaseProxy, config.DatabaseURL = startProxy(r.t, config.DatabaseURL, nil)
	for i := range r.replicas {
		r.brokerProxies[i], config.BrokerURL = startProxy(r.t, r.config.BrokerURL, r.broker.rewrite)
		config.Replica = i + 1
		name := fmt.Sprint("replica ", config.Replica)
		attached := r.expectAttached(name)
		leads := i == 0 && r.firstNode != ""
		if leads {
			config.BrokerURL = strings.Replace(config.BrokerURL, "@", "@"+r.firstNode+",", 1)
		}
		r.running = append(r.running, r.startProcess(name, replicaRole, config))
		if leads {
			r.await(name+" is the one that works", attached)
		}
	}
}

func (r *run) expectAttached(replica string) func() bool { return r.log.expect(replica, attachedLine) }

// eventAt returns the event that is sent after so many others.
func eventAt(position int) event {
	return event{Account: position%roundSize/eventsPerRound + 1, N: position/roundSize*eventsPerRound + position%eventsPerRound + 1}
}

func (r *run) sendEvents(n int) {
	var events []event
	for range n {
		e := eventAt(r.sentEvents)
		r.db.exec("INSERT INTO sent VALUES ($1, $2, $3)", e.Account, e.N, r.flaw.hits(r.sentEvents))
		events = append(events, e)
		r.sentEvents++
	}
	r.send(events)
}

func (r *run) sendRound() { r.sendEvents(roundSize) }

func (r *run) sendRounds(n int) {
	for range n {
		r.sendRound()
	}
}

// await waits for as long as the work goes on. After one wait has failed, the others return at once, so the judge still
// gets to say what is missing.
func (r *run) await(what string, happened func() bool) {
	r.t.Helper()
	poll := time.NewTicker(pollInterval)
	defer poll.Stop()
	limit := *patience
	if r.slow {
		limit *= 2
	}
	if r.onDefaults() {
		limit += defaultRetryTime + 5*holdOnDefaults // the last event can meet a broken replica again and again
		poll.Reset(2 * time.Second)                  // there are hundreds of events to judge
	}
	progress := -1
	var deadline time.Time
	for ; !r.timedOut && !happened(); <-poll.C {
		must(r.t, r.log.failure())
		if now := r.progress(); now > progress {
			progress = now
			deadline = time.Now().Add(limit)
		}
		if time.Now().After(deadline) {
			r.t.Errorf("no progress for %v, and still not true: %s", limit, what)
			r.timedOut = true
		}
	}
}

// progress is bounded, so messages that go round in circles end a wait too.
func (r *run) progress() int {
	crashes := min(r.log.count("", crashing), 2*defaults.Crashes)
	return r.db.number("SELECT count(DISTINCT (account, n)) FROM effects") + len(r.evidence.parked) + crashes
}

// awaitOutcomes waits until only an operator can move any event. It returns those that are parked, and those set aside.
func (r *run) awaitOutcomes() (parked, aside []event) {
	r.t.Helper()
	polls := 0
	r.await("each event is applied, parked or set aside", func() bool {
		polls++
		if polls%5 == 0 { // a scan costs far more than a query
			parked = r.readParked()
		}
		aside = r.db.setAside()
		r.gather(parked, aside)
		return len(judge(r.plan, &r.evidence)[lost]) == 0
	})
	return parked, aside
}

func (r *run) gather(parked, aside []event) {
	r.db.readInto(&r.evidence)
	r.evidence.waiting = slices.Concat(parked, aside)
	for _, e := range aside {
		if !slices.Contains(r.evidence.aside, e) {
			r.evidence.aside = append(r.evidence.aside, e)
		}
	}
}

// fixAndReplay follows the manual: first the parked messages, then those set aside until none is left. Each replay
// closes at least one gap of each account.
func (r *run) fixAndReplay() {
	replay := []string{"replay", r.config.Queue, "--malformed"}
	if r.is("broker=kafka") { // later events have passed the parked ones, and the judge knows what that may cost
		replay = append(replay, "--accept-risk", "superseded")
	}
	if r.is("inbox=sequence") {
		replay = append(replay, "--wait")
	}
	for range 2 * r.sentEvents / accounts {
		parked, aside := r.awaitOutcomes()
		r.db.exec("UPDATE sent SET fixed = true")
		switch {
		case r.timedOut:
			return
		case len(parked) > 0:
			r.operate(replay...)
		case len(aside) > 0:
			r.operate("setaside", "replay", "--consumer", consumerName)
		default:
			return
		}
	}
}

func (r *run) readParked() (all []event) {
	queue, _ := r.driver.ParkedPlace(r.config.Queue)
	r.browse(queue, func(m *broker.Stored) {
		e := eventOf(m.Message)
		all = append(all, e)
		if m.Capture == nil {
			r.t.Errorf("%v is parked without a reason: %v", e, m.CaptureErr)
			return
		}
		r.evidence.parked[e] = m.Capture.Reason
	})
	return all
}

func (r *run) browse(queue string, see func(*broker.Stored)) {
	_, err := r.driver.Sift(r.t.Context(), queue, broker.SiftOptions{}, func(_ context.Context, m *broker.Stored) (broker.Action, error) {
		see(m)
		return broker.Action{Verb: broker.VerbKeep}, nil
	})
	if !errors.Is(err, broker.ErrMissing) {
		must(r.t, err)
	}
}

// leftInBroker takes the held and the unconsumed events of a run that has failed. They are stalled, and not lost.
func (r *run) leftInBroker() (all []event) {
	r.browse(r.driver.HoldPlace(r.config.Queue), func(m *broker.Stored) { all = append(all, eventOf(m.Message)) })
	c, err := holdfast.NewConsumer(r.driver, holdfast.ConsumerConfig{
		Queue: r.config.Queue, Policy: holdfast.Policy{Ladder: r.policy.Ladder, Crashes: 100}, Observer: holdfast.Observers(),
		Handler: func(_ context.Context, m *holdfast.Message) error {
			all = append(all, eventOf(m))
			return nil
		},
	})
	must(r.t, err)
	ctx, cancel := context.WithTimeout(r.t.Context(), *patience/3)
	defer cancel()
	must(r.t, c.Run(ctx))
	return all
}

func (r *run) report() {
	ev := &r.evidence
	r.gather(r.readParked(), r.db.setAside())
	if r.timedOut {
		ev.waiting = append(ev.waiting, r.leftInBroker()...)
	}
	for kind, events := range judge(r.plan, ev) {
		r.t.Errorf("%s: %d of %d events: %v", kind, len(events), len(ev.sent), events)
	}
	r.t.Logf("sent %d, handled %d, effects %d, set aside %d, parked %d", len(ev.sent), len(ev.calls), len(ev.effects), len(ev.aside), len(ev.parked))
}

func (r *run) explainFailure() {
	if !r.t.Failed() {
		return
	}
	for _, c := range r.evidence.calls {
		r.log.add("call", fmt.Sprintf("%v on replica %d from %d to %d, copy %t, outage %t", c.event, c.Replica, c.Began, c.Ended, c.Copy, c.MetOutage))
	}
	r.t.Logf("%s\neffects: %v\nparked: %v", strings.Join(r.log.all(), "\n"), r.evidence.effects, r.evidence.parked)
	r.t.Logf("to run it again: go test ./test/endtoend/scenario -tags servers,slow -run TestChosen -scenario %s", r.config.Scenario)
}
