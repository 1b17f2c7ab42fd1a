//go:build servers

package scenario

// These faults meet a service that has chosen no schedule and no brake. Those without a verdict outlast the default retries.

import (
	"net/http"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast"
)

const (
	// What the manual promises on defaults.
	defaultAttempts        = 5
	defaultRetryTime       = 131 * time.Second
	earlyRunInterval       = 10 * time.Second
	samplesPerProcess      = 3
	failedCallsOfBadDeploy = 1500

	holdOnDefaults = time.Minute

	// plainError is no verdict: it stands for an exception, or for a 500.
	plainError = "error"

	brakedLine    = "holdfast: " + string(holdfast.EventBraked)
	leftGroupLine = "has left its group"

	// healthyStart is how many events come before any bad one, so that each replica has seen the service work.
	healthyStart = 8 * roundSize
)

// onDefaults begins its fault when the service is idle.
func onDefaults(replicas int, f fault) func(*plan) {
	return func(p *plan) {
		p.replicas = replicas
		p.policy.Ladder = nil
		p.faults = []fault{func(r *run) {
			r.db.unblockHandlers()
			r.awaitOutcomes()
			f(r)
		}}
	}
}

// sendSteadily catches up after a delay, so a busy machine gets as many events as an idle one.
func (r *run) sendSteadily(every, length time.Duration) {
	began := time.Now()
	for due := every; due <= length; due += every {
		r.sendEvents(1)
		must(r.t, r.log.failure())
		<-time.After(time.Until(began.Add(due)))
	}
}

// failedCalls returns those of all events, and the most of one.
func (r *run) failedCalls() (all, most int) {
	all = r.db.number("SELECT count(*) FROM calls WHERE met_outage")
	most = r.db.number("SELECT coalesce(max(count), 0) FROM (SELECT count(*) FROM calls WHERE met_outage GROUP BY account, n) AS each")
	r.t.Logf("%d calls have failed, at most %d for one event", all, most)
	return all, most
}

// outageWithTraffic takes the database away for the retries and more than one hold.
func outageWithTraffic(every time.Duration) fault {
	return func(r *run) {
		began := time.Now()
		r.databaseProxy.CutFor(time.Hour)
		r.sendSteadily(every, 4*time.Minute)
		r.databaseProxy.CutFor(0)
		ended := time.Now()
		parked, _ := r.awaitOutcomes()
		r.t.Logf("work resumed after %d s, and was done after %d s", r.secondsToEffect("min", ended), r.secondsToEffect("max", ended))
		_, most := r.failedCalls()
		if r.healthCheck {
			if n := r.db.number("SELECT count(*) FROM calls WHERE attempt > 1"); n > 0 {
				r.t.Errorf("the outage has cost %d attempts", n)
			}
			return
		}
		// An event that waits in its place also runs early. It is never a sample, which the rest of its key would pass.
		waitsInPlace := r.is("broker=kafka queue!=unordered")
		heldFor := ended.Sub(began) - defaultRetryTime
		heldCalls := int(heldFor/holdOnDefaults) + 1
		if waitsInPlace {
			heldCalls += int(heldFor/earlyRunInterval) + 1
		}
		if most < defaultAttempts || most > defaultAttempts+heldCalls {
			r.t.Errorf("want %d failed calls for one event, and at most %d more for its holds", defaultAttempts, heldCalls)
		}
		if hasSample := len(parked) > 0; hasSample == waitsInPlace {
			r.t.Errorf("%d samples are parked", len(parked))
		}
	}
}

// secondsToEffect takes min for the first effect since then, and max for the last.
func (r *run) secondsToEffect(aggregate string, since time.Time) int {
	return r.db.number("SELECT coalesce(extract(epoch FROM "+aggregate+"(at) - $1), -1)::int FROM effects WHERE at > $1", since)
}

// brokenReplica stays broken until the others have done its work.
func brokenReplica(r *run) {
	sickReplica(http.StatusInternalServerError)(r)
	r.sendEvents(300)
	r.sendSteadily(time.Second, 3*time.Minute)
	r.awaitOutcomes()
	r.failedCalls()
	r.endTrouble()
}

// badDeploy lasts so long that a sidecar without its brake would make too many calls.
func badDeploy(r *run) {
	r.addTrouble(trouble{status: http.StatusInternalServerError})
	r.sendSteadily(time.Second, 6*time.Minute)
	r.endTrouble()
	r.awaitOutcomes()
	if all, most := r.failedCalls(); all > failedCallsOfBadDeploy || most < defaultAttempts {
		r.t.Errorf("want at most %d failed calls, and an event that has spent its attempts", failedCallsOfBadDeploy)
	}
}

// badEvents fail with a plain error until the fix.
type badEvents struct{ count, oneIn int }

func (b badEvents) set(p *plan) {
	onDefaults(2, b.inject)(p)
	p.flaw = flaw{picks: b.includes, while: unfixed, act: returns(errFlaw), answer: plainError, parks: true}
}

func (b badEvents) includes(position int) bool {
	i := position - healthyStart
	return i >= 0 && i%b.oneIn == 0 && i/b.oneIn < b.count
}

// inject sends the bad events as a backlog, and then healthy ones until the bad ones are parked.
func (b badEvents) inject(r *run) {
	r.sendEvents(healthyStart + b.count*b.oneIn - r.sentEvents)
	trafficBegan := time.Now()
	r.sendSteadily(time.Second, defaultRetryTime+holdOnDefaults)
	for holdsLeft := 4; holdsLeft > 0 && len(r.readParked()) < b.count; holdsLeft-- {
		r.sendSteadily(time.Second, holdOnDefaults)
	}
	parked := r.readParked()
	// A Kafka member that meets only bad events leaves its group. Once it is back, its failures spend no attempt until it has a success.
	hasFreeCalls := r.log.count("", leftGroupLine) > 0
	onTime := query[event](r.db, `SELECT account, n FROM calls GROUP BY account, n
		HAVING max(attempt) = $1 AND max(lap) = 0 AND (count(*) = $1 OR $2)`, defaultAttempts, hasFreeCalls)
	onTime = slices.DeleteFunc(onTime, func(e event) bool { return !slices.Contains(parked, e) })
	longestWait := time.Second * time.Duration(r.db.number(`SELECT extract(epoch FROM max(coalesce(effects.at, now()) - sent.at))::int
		FROM sent LEFT JOIN effects USING (account, n) WHERE sent.at > $1`, trafficBegan))
	r.t.Logf("%d of %d bad events are parked, %d after their last attempt; healthy ones waited up to %v", len(parked), b.count, len(onTime), longestWait)
	if len(parked) != b.count || 10*len(onTime) < 9*b.count {
		r.t.Error("want all bad events parked, and nine in ten after their last attempt")
	}
	if longestWait > *patience {
		r.t.Error("healthy events have stalled behind the bad ones")
	}
}

// refusedBurst sends healthy events behind a backlog that the handler parks. It is so long that each replica could trip a brake.
func refusedBurst(verdict error, answer string) func(*plan) {
	burst := badEvents{count: 200, oneIn: 1}
	return func(p *plan) {
		onDefaults(2, func(r *run) {
			r.sendEvents(healthyStart - r.sentEvents)
			r.awaitOutcomes()
			r.sendEvents(burst.count + roundSize)
			parked, _ := r.awaitOutcomes()
			if pauses := r.log.count("", brakedLine); len(parked) != burst.count || pauses > 0 {
				r.t.Errorf("%d of %d bad events are parked, and the brake has paused a replica %d times", len(parked), burst.count, pauses)
			}
		})(p)
		p.flaw = flaw{picks: burst.includes, while: unfixed, act: returns(verdict), answer: answer, parks: true}
	}
}
