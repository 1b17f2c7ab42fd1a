package queuestate

import (
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/driver/flow"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

// These rules say why a backlog stands still although the queue may have consumers. Each names one cause, and returns the
// zero finding if the numbers do not show it. A new one only needs its place in [stateRules.stuck].

const (
	// longestCall is how long one message may take before its consumer is surely stuck, whatever it usually does.
	longestCall = 10 * time.Minute

	// longestBatch is the default of Kafka's max.poll.interval.ms. A healthy consumer may take that long for one batch.
	longestBatch = 5 * time.Minute

	// minSignificant is the fewest messages from which a few seconds allow a conclusion.
	minSignificant = 5

	maxPartitionsNamed = 10
)

// standstill is a part of a queue that stands still.
type standstill struct {
	*stateRules
	part     queuePart
	sample   *flow.Sample // the last one; all zero if the broker gives only a depth
	stoodFor time.Duration
}

// stuck returns the finding for a backlog that stands still. The first cause that the numbers show explains it.
func (r *stateRules) stuck(p queuePart) (f finding) {
	s := standstill{stateRules: r, part: p, sample: r.track.sample(), stoodFor: r.timer.stoodFor(p)}
	for _, cause := range []func() finding{
		s.overdueRetries, s.openTransaction, s.membersLeave, s.failedAttempts, s.stoppedMember, s.stoppedPartition,
		s.noActiveConsumer, s.unheardConnection, s.orderedConsumers, s.nobodyReceives, s.delayedTasks, s.sharedChannels,
		s.timedOut, s.fullLimit, s.pilingUp, s.unexplained,
	} {
		if f = cause(); f.reason != "" {
			break
		}
	}
	f.state, f.kind, f.since = Stuck, incident.Stuck, r.timer.stillSince(p)
	f.due = r.timer.isLateIn(p)
	if f.problem == NoProblem {
		f.problem = Standstill
	}
	if !f.isHarmlessAlike {
		f.certainty = max(f.certainty, s.certainty())
	}
	f.evidence = append(f.evidence, s.describePartitions()...)
	return f
}

// certainty goes by how long the standstill has lasted. It is likely once that is much longer than any earlier pause.
func (s standstill) certainty() Certainty {
	pause := s.sample.Past.LongestPause
	mayWaitForRetry := s.sample.Setup.TimeoutName != "" // such a broker counts a message in its backoff as unacknowledged
	switch {
	case s.part.partition != nil:
		return certainIf(Likely, slices.ContainsFunc(s.standing(), func(p queuePart) bool { return p.partition.age > longestBatch }))
	case pause.Known() && s.stoodFor <= 2*time.Duration(pause.Or(0))*time.Second+time.Minute:
		return Possible
	case s.stoodFor <= longestCall:
		return certainIf(Likely, pause.Known())
	case mayWaitForRetry:
		return certainIf(Likely, s.status.Ready > 0)
	}
	return Certain
}

func certainIf(c Certainty, is bool) Certainty {
	if is {
		return c
	}
	return Possible
}

func (s standstill) age() string { return formatWait(s.stoodFor) }

// nothingFinished begins most findings. because is a further sentence, or empty.
func (s standstill) nothingFinished(because string) finding {
	f := finding{hasFigures: true, mayBeNormal: true, remark: because}
	f.reason = fmt.Sprintf("Nothing has been finished for %s, although the queue has %s", s.age(), s.status.backlogText())
	if !s.seesSuccesses() && !s.sample.Mark.Known() {
		f.reason = fmt.Sprintf("Its backlog of %s has not shrunk for %s", s.status.backlogText(), s.age())
	}
	if because != "" {
		f.reason += ". " + because
	}
	return f
}

func (f finding) advising(advice string, steps ...string) finding {
	f.advice, f.steps = advice, steps
	return f
}

func (f finding) unless(alike string) finding {
	f.alike = alike
	return f
}

const slowCallIsAlike = "a message that takes much longer than the others looks the same"

func (s standstill) overdueRetries() finding {
	if s.part.backlog != &s.track.Waits.Overdue {
		return finding{}
	}
	reason := fmt.Sprintf("The broker has not returned %s from its delay queues for %s", textfmt.Amount(s.part.size(), "message"), s.age())
	return finding{reason: reason, problem: Waiting, advice: "Run holdfast doctor: the consumer is not at fault"}
}

// failedAttempts is for calls that fail too seldom for a run of failures, as when each one hangs until its timeout.
func (s standstill) failedAttempts() finding {
	failed := s.track.Unsuccessful.Failed
	if failed == 0 || s.hasRecentSuccess() || s.sample.Repeating > 0 || s.sumOfSteps().Repeated > 0 {
		return finding{}
	}
	f := s.nothingFinished(textfmt.Amount(failed, "attempt") + " failed in that time")
	f.problem, f.mayBeNormal = Failures, false
	return f.advising(failedCallsAdvice)
}

const failedCallsAdvice = "Its calls fail, or hang until their timeout: the service's log says which. More consumers do not help"

// noActiveConsumer needs an empty prefetch, because the next consumer may be waiting for the last one to finish.
func (s standstill) noActiveConsumer() finding {
	steps := s.track.Progress.Steps
	mayChangeHands := len(steps) > 0 && steps[len(steps)-1].LostActive
	if s.sample.Clients.Active.Or(-1) != 0 || mayChangeHands || s.sample.Unsettled > 0 || s.status.Consumers <= 0 {
		return finding{}
	}
	f := s.nothingFinished("None of its consumers is active, so nothing is delivered")
	f.certainty, f.mayBeNormal = Certain, false
	return f.advising("Restart its consumers. The broker passes over one that has outlasted its consumer_timeout, and its log says whether they have")
}

func (s standstill) unheardConnection() finding {
	if s.sample.Clients.Unheard == 0 {
		return finding{}
	}
	f := s.nothingFinished("A connection that has " + textfmt.Number(s.sample.Clients.Unheard) + " of them has no heartbeats and sends nothing, so it may be dead")
	return f.advising("Restart that client, and turn its heartbeats on. Without them, nobody notices when a firewall drops an idle connection",
		"If the client is alive, its handler hangs, or does not acknowledge. Its log says which.").unless(slowCallIsAlike)
}

func (s standstill) orderedConsumers() finding {
	if !s.status.HeldInPlace.FailedAtLeast && (!s.sample.KeepsOrder || s.sample.Unsettled == 0 || len(s.reporting) > 0) {
		return finding{}
	}
	reason := fmt.Sprintf("Its backlog of %s has stood still for %s, with consumers that keep an order", s.status.backlogText(), s.age())
	f := finding{reason: reason, mayBeNormal: true}
	return f.advising("See in the service's log whether they fail or hang. If they fail, a restart does not help",
		"A failed message stays with them, and the later ones wait for their key.").unless(slowCallIsAlike)
}

// showsNoClient reports whether no recent sample has a message in flight, or a request for one.
func (r *stateRules) showsNoClient() bool {
	sample := r.track.sample()
	tellsInFlight := r.track.Baseline != nil && !sample.ReadyHasUnsettled
	hasNone := !slices.ContainsFunc(r.track.Progress.Steps, func(s step) bool { return s.HadUnsettled }) && sample.Unsettled == 0
	return tellsInFlight && hasNone && r.status.Consumers <= 0 && sample.Clients.Requests.Or(0) == 0
}

func (s standstill) nobodyReceives() finding {
	if !s.showsNoClient() {
		return finding{}
	}
	f := s.nothingFinished("None is in flight, so no consumer seems to be receiving")
	if setup := s.sample.Setup; setup.TimeoutName != "" && setup.Timeout == 0 { // a delivered message is not in flight for a moment
		f = s.nothingFinished("Either nobody receives them, or they come again at once, because its " + setup.TimeoutName + " is 0")
	}
	return f.advising("See the service's log, and restart it: it may have stopped, lost its connection, read another queue, or hang in a handler",
		s.warnOfRetention(0)...).unless(periodicJobIsAlike)
}

const periodicJobIsAlike = "a job that runs now and then looks the same between its runs"

// delayedTasks is for Celery and dramatiq, which take a delayed task at once, and acknowledge it only when it is due.
func (s standstill) delayedTasks() finding {
	if !s.track.holdsOnlyDelayedTasks() || s.status.Ready > 0 {
		return finding{}
	}
	f := s.nothingFinished("Its consumers have all of them")
	f.problem, f.isHarmlessAlike = Unacknowledged, true
	return f.advising("Nothing, if these are delayed tasks: Celery and dramatiq acknowledge them only when they are due. Otherwise restart the workers").
		unless("a worker that hangs looks the same, until messages wait in the queue")
}

// sharedChannels is for a worker that consumes several queues, and finishes messages in the order of their arrival.
func (s standstill) sharedChannels() finding {
	if s.sample.Clients.Elsewhere == 0 {
		return finding{}
	}
	f := s.nothingFinished("Its consumers also have " + textfmt.Amount(s.sample.Clients.Elsewhere, "message") + " of other queues")
	f.isHarmlessAlike = s.stoodFor <= longestCall
	if s.takesMore() {
		f.problem = Unacknowledged
	}
	return f.advising("See whether its consumers are busy with their other queues. If so, give this queue its own consumers. If not, restart them").unless(slowCallIsAlike)
}

// timedOut is for a broker that takes a message back after a time. SQS counts no redeliveries, but there messages go from
// in flight back to waiting.
func (s standstill) timedOut() finding {
	setup := s.sample.Setup
	cameBack := slices.ContainsFunc(s.track.Progress.Steps, func(one step) bool { return one.Taken < 0 && one.Grown == 0 })
	comeAgain := cameBack || s.sample.Repeating != 0 || s.sumOfSteps().Repeated != 0
	if setup.TimeoutName == "" || !comeAgain || s.fillsSharedLimit() {
		return finding{}
	}
	f := s.nothingFinished("The same messages come again")
	f.mayBeNormal = false
	return f.advising(s.adviseOnRepeats(), s.warnOfDeliveryLimit()...)
}

func (r *stateRules) fillsLimit() bool {
	sample := r.track.sample()
	return sample.Setup.Limit.Or(0) > 0 && sample.Unsettled >= sample.Setup.Limit.Or(0)
}

func (r *stateRules) fillsSharedLimit() bool {
	return r.fillsLimit() && r.track.sample().Setup.LimitIsShared && r.status.Ready > 0
}

func (s standstill) fullLimit() finding {
	if !s.fillsLimit() || s.status.Ready == 0 || s.takesMore() && !s.sample.Setup.LimitIsShared {
		return finding{}
	}
	setup := s.sample.Setup
	f := s.nothingFinished(fmt.Sprintf("Unacknowledged messages fill its %s of %s, so the broker delivers no more", setup.LimitName, textfmt.Number(setup.Limit.Or(0))))
	f.alike = slowCallIsAlike
	if setup.LimitIsShared {
		tolerated := time.Minute
		if s.sample.Repeating > 0 { // the time for a delivery and one redelivery
			tolerated = min(tolerated, 2*setup.Timeout)
		}
		f.problem, f.certainty = AtLimit, certainIf(Certain, s.stoodFor >= tolerated)
	}
	switch {
	case s.sample.Repeating > 0:
		return f.advising(s.adviseOnRepeats(), s.stepsToPark("If one message fails each time, see it and park it:")...)
	case s.sample.Finished.Or(-1) == 0:
		return f.advising("Check that their code acknowledges each message: the broker has counted no acknowledgement for this queue",
			"A client looks like this if it never acknowledges, or only in batches that are larger than its "+setup.LimitName+". A restart helps only if a handler hangs.")
	}
	return f.advising(restartAdvice)
}

const restartAdvice = "Restart its consumers, because their handlers seem to hang. The messages that they have return to the queue"

func (s standstill) takesMore() bool {
	return s.sumOfSteps().Taken >= minSignificant && s.seesSuccesses()
}

// pilingUp is for consumers that take new messages, which a consumer that hangs does only without a limit.
func (s standstill) pilingUp() finding {
	hasNoLimit := s.sample.Setup.Limit.Or(-1) == 0
	takesMore := s.takesMore()
	if s.sample.Unsettled == 0 || !hasNoLimit && !takesMore {
		return finding{}
	}
	f := s.nothingFinished("Its consumers take messages, and acknowledge none")
	f.advice = "Check that their code acknowledges each message"
	if hasNoLimit {
		name := s.sample.Setup.LimitName
		f = s.nothingFinished(fmt.Sprintf("Its consumers have %s of them, because they have no %s", textfmt.Number(s.sample.Unsettled), name))
		f.advice = "Restart them if they hang. If they run, check that their code acknowledges each message. Then set a " + name
	}
	if takesMore {
		f.problem = Unacknowledged
	}
	f.steps = []string{"After a restart, all their unacknowledged messages run again."}
	return f.unless("a slow call looks the same, and so does a consumer that acknowledges many messages at once, as Flink does at its checkpoints")
}

// unexplained says only what the numbers show.
func (s standstill) unexplained() finding {
	switch {
	case !s.seesSuccesses() && !s.sample.Mark.Known():
		f := s.nothingFinished("Nothing says whether any are finished")
		return f.advising("See the service's log: its consumers may hang, give the same messages back, or never delete or acknowledge them").
			unless("a slow handler looks the same, and so do messages that arrive as fast as they are finished")
	case s.sample.Unsettled > 0:
		return s.nothingFinished("").advising("See the service's log, and restart it if a handler hangs. It may also fail to acknowledge, or have died").
			unless("a slow call looks the same, and so does a message that waits for its retry")
	case s.sample.ReadyHasUnsettled:
		return s.nothingFinished("").advising("See the service's log, and restart it if a handler hangs. It may also fail on one message again and again").
			unless("a slow batch looks the same, and so does a consumer that commits rarely")
	}
	return s.nothingFinished("Its consumers have been given none").
		advising("Restart its consumers, unless they are busy with another queue. The service's log may say why it gets nothing")
}

// stepsToPark returns the step lead, and the command that shows a failing message and parks it.
func (r *stateRules) stepsToPark(lead string) []string {
	return []string{lead, "holdfast park " + textfmt.ShellOperands(r.status.Queue)}
}
