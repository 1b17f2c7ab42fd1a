package incident

import (
	"cmp"
	"strings"
	"time"
)

// After each poll of the brokers, package queuestate gives a [Verdict] on each queue. This file turns those verdicts
// into entries of the list. A queue has one entry, whose kind follows its state, so that an outage is not announced
// again each time it changes its form. [Verdict.needsNewAlarm] has the exceptions. An entry is usually pending at
// first, and becomes due once it has lasted long enough for an alarm.

// Observe raises and clears the incidents of queues and brokers, after a poll. It returns the keys of the subjects that
// it could judge. The entries of the others keep their last known state.
func (l *List) Observe(s Survey, verdicts []Verdict, teamOf func(Source) string, now time.Time) (judged map[string]bool) {
	o := observer{list: l, teamOf: teamOf, now: now, judged: map[string]bool{}}
	for _, listing := range s.Listings {
		o.observeListing(listing)
	}
	for _, v := range verdicts { // before any incident ends, so that its end can mention the dead letters
		o.addDeadLettersToIncidents(v, s.Listings)
	}
	for _, v := range verdicts {
		o.observeLegacyHold(v)
		o.observeQueueState(v)
	}
	o.observeBrokers(s, verdicts)
	o.reportLeftovers(s, verdicts)
	for brokerName, findings := range s.Findings {
		o.observeFindings(brokerName, findings, verdicts)
	}
	return o.judged
}

// observer has the state of one call of [List.Observe].
type observer struct {
	list   *List
	teamOf func(Source) string
	now    time.Time
	judged map[string]bool // the keys that were raised or cleared so far
}

// raise opens or updates an incident that concerns one queue. Its event is KIND/BROKER/QUEUE.
func (o observer) raise(key string, source Source, in Incident) {
	in.Sources = []Source{source}
	in.Team = o.teamOf(source)
	in.Owner = cmp.Or(in.Owner, in.Team)
	o.judged[key] = true
	subject := Source{source.Broker, cmp.Or(in.Place, source.Queue)}
	o.list.Raise(key, in.Kind+"/"+subject.key(), in, o.now)
}

func (o observer) clear(key string) {
	o.judged[key] = true
	o.list.Clear(key, o.now)
}

// clearUnraised clears the entries whose keys begin with prefix, unless this poll has judged them already.
func (o observer) clearUnraised(prefix string) {
	for key := range o.list.Open {
		if strings.HasPrefix(key, prefix) && !o.judged[key] {
			o.clear(key)
		}
	}
}

// dueEntry returns the open entry of key, or nil if there is none or it is still pending.
func (o observer) dueEntry(key string) *Entry {
	if e := o.list.Open[key]; e != nil && !e.Pending {
		return e
	}
	return nil
}

const stateKeyPrefix = "consumer/"

// stateKey is the key of the entry for the queue's state.
func (s Source) stateKey() string { return stateKeyPrefix + s.key() }

// observeQueueState raises or clears the entry for a queue's state.
func (o observer) observeQueueState(v Verdict) {
	key := v.stateKey()
	o.dismissIfGiven(key, v.Dismissal)
	e := o.dueEntry(key)
	if e != nil {
		e.HasLost = e.HasLost || v.LostAt.After(e.Since)
		e.Learnt = v.Learnt
	}
	hasCaughtUp := e != nil && v.allowsEndOf(e)
	switch {
	case v.Unwatched:
		delete(o.list.Open, key)
	case v.Incident.Kind != "" && !hasCaughtUp:
		o.raiseQueueState(v)
	case !v.Undecided:
		o.clear(key)
	case e == nil: // the state is unknown, which drops a pending entry, but ends no alarm
		delete(o.list.Open, key)
	}
}

// allowsEndOf reports whether the verdict allows the alarm of e to end. A problem that is not due, such as a short
// wait, does not keep an alarm open. The exceptions are a pause and failed messages.
func (v Verdict) allowsEndOf(e *Entry) bool {
	switch v.Incident.Kind {
	case Paused, Failing, Untaken, Held:
		return false
	}
	return !v.Due && e.Kind != Paused
}

// dismissIfGiven ends an alarm at once, without a recovery, and with why as its ending. It does nothing if why is
// empty.
func (o observer) dismissIfGiven(key, why string) {
	if e := o.dueEntry(key); e != nil && why != "" {
		e.Dismissal = why
		e.Muted = true // a receiver that has not got the alarm yet no longer needs it
		o.list.end(e, o.now)
	}
}

// raiseQueueState opens or updates the entry for a queue's state. A change of [Entry.Event] announces an incident
// again. So an entry that is already due keeps its event, unless the verdict needs a new alarm.
func (o observer) raiseQueueState(v Verdict) {
	key := v.stateKey()
	keptEvent := ""
	if e := o.dueEntry(key); e != nil && e.PartOf == "" && !v.needsNewAlarm(e, o.now) {
		keptEvent = e.Event
	}
	o.raise(key, v.Source, v.Incident) // replaces the event
	e := o.list.Open[key]
	e.Event = cmp.Or(keptEvent, e.Event+v.Reminder)
	e.Began = cmp.Or(e.Began, v.Began)
	e.MayBeNormal = v.MayBeNormal
	e.MayHaveLost = e.MayHaveLost || v.MayLose
	e.noteDeadLetters(v.DeadLetters)
	e.Pending = e.Pending && !v.Due
	if keptEvent == "" && v.Due && e.PartOf == "" {
		e.DueAt = o.now
	}
	e.followFailures(v)
	e.followFailing(v)
}

// needsNewAlarm reports whether the verdict says something important that the alarm of e has not said.
func (v Verdict) needsNewAlarm(e *Entry, now time.Time) bool {
	if !v.Due {
		return false
	}
	// An event ends with the Reminder of the verdict that it has announced.
	if isNewReminder := !strings.HasSuffix(e.Event, v.Reminder); isNewReminder {
		return true
	}
	switch e.alarmKind() {
	case Paused: // a reminder of a pause does not cover what follows the pause
		return true
	case FallingBehind: // work has stopped, long after this mild alarm
		return v.Incident.StopsWork() && now.Sub(e.Since) > sameIncidentWindow
	case Untaken, Held:
		// An alarm about dead letters or held messages has not said that messages wait, or that most attempts fail
		// with another error.
		isOtherProblem := v.Incident.Kind != Untaken && v.Incident.Kind != Held
		return isOtherProblem && !v.Lingers && !v.mayRepeatDeadLetters(e)
	}
	return false
}

// Withdraw clears the incidents of a queue that was deleted, or is no longer watched. Their end says so.
func (l *List) Withdraw(source Source, now time.Time) {
	for _, key := range []string{source.stateKey(), source.legacyHoldKey()} {
		if e := l.Open[key]; e != nil {
			e.Unchecked = true
			l.Clear(key, now)
		}
	}
}
