package incident

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"
)

// After each poll of the brokers, package queuestate gives a [Verdict] on each queue. This file turns those verdicts
// into entries of the list. A queue has one entry, whose kind follows its state, so that one outage is announced once,
// whichever forms it takes.

// Verdict is what package queuestate has concluded about one queue, in the terms that the [List] needs.
type Verdict struct {
	Source
	Held int64 // the number of its held or postponed messages; may be [Unknown]

	Incident  Incident // has no Kind if the queue is well, or Undecided
	Undecided bool     // the queue's state is unknown
	Due       bool     // the incident has lasted long enough to be announced
	Reminder  string   // a suffix for [Entry.Event], so a new value announces the incident again
	Lingers   bool     // the cause has gone, and the incident is only due because the queue has not caught up

	// These say how the broker has responded to the questions about this queue.
	Answered     bool
	Unreachable  bool
	Refused      bool // as for lack of permission
	EverAnswered bool // if not, the login may never have had the right to ask

	Began     time.Time // when the queue's problem began
	Dismissal string    // if it is set, an alarm ends at once, with this text
	Unwatched bool      // a person or serve's configuration has excluded the queue
	Busy      bool      // its consumers have had messages lately
	MayLose   bool      // its broker deletes messages or may do so, or the queue has vanished
	LostAt    time.Time // when its broker was last seen to have deleted unread messages

	StandsStill bool   // messages wait too long, and none has left lately
	MayBeNormal bool   // the alarm is only about a wait, which a person could accept as normal
	Learnt      string // a sentence for the end of an alarm from which serve has learnt to allow longer waits
	Leftovers   Leftovers

	DeadLetters DeadLetterNews
	Wave, Hold  Failures // its new dead letters, and its held messages
}

// DeadLetterNews describes the latest dead letters of a queue.
type DeadLetterNews struct {
	LastAt time.Time // when serve last saw a new one
	Places []string  // the dead-letter queues that have got them; "" is the failure store
	Rate   int64     // how many come in five minutes, at the peak
	Ending string    // the text for the end of an incident during which they came

	MayBeLive bool // only the names of Places suggest that the messages have failed
}

// Observe raises and clears the incidents of queues and brokers, after a poll. It returns the keys of the subjects that
// it could judge. The entries of the others keep their last known state.
func (l *List) Observe(s Survey, verdicts []Verdict, teamOf func(Source) string, now time.Time) (judged map[string]bool) {
	o := observer{list: l, teamOf: teamOf, now: now, judged: map[string]bool{}}
	for _, listing := range s.Listings {
		o.observeListing(listing)
	}
	for _, v := range verdicts { // before any incident ends, so that its end can mention the dead letters
		o.noteDeadLetters(v, s.Listings)
	}
	for _, v := range verdicts {
		o.observeLegacyHold(v)
		o.observeConsumer(v)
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

const consumerPrefix = "consumer/"

// consumerKey is the key of the entry for the queue's state.
func (s Source) consumerKey() string { return consumerPrefix + s.key() }

// observeConsumer raises or clears the entry for a queue's state.
func (o observer) observeConsumer(v Verdict) {
	key := v.consumerKey()
	o.dismiss(key, v.Dismissal)
	e := o.dueEntry(key)
	if e != nil {
		e.HasLost = e.HasLost || v.LostAt.After(e.Since)
		e.Learnt = v.Learnt
	}
	hasCaughtUp := e != nil && v.letsEnd(e)
	switch {
	case v.Unwatched:
		delete(o.list.Open, key)
	case v.Incident.Kind != "" && !hasCaughtUp:
		o.raiseConsumer(v)
	case !v.Undecided:
		o.clear(key)
	case e == nil: // an unknown state drops a pending entry, but ends no alarm
		delete(o.list.Open, key)
	}
}

// letsEnd reports whether the alarm of e may end even if the verdict names a problem, such as a short wait, because
// that problem is not due. A pause and failures keep the alarm open even then.
func (v Verdict) letsEnd(e *Entry) bool {
	switch v.Incident.Kind {
	case Paused, Failing, Untaken, Held:
		return false
	}
	return !v.Due && e.Kind != Paused
}

// dismiss ends an alarm at once, without a recovery, and with why as its ending. It does nothing if why is empty.
func (o observer) dismiss(key, why string) {
	if e := o.dueEntry(key); e != nil && why != "" {
		e.Dismissal = why
		e.Muted = true // a receiver that has not got the alarm yet no longer needs it
		o.list.end(e, o.now)
	}
}

// raiseConsumer opens or updates the entry for a queue's state. An entry that is already due keeps its event, and so is
// not announced again, unless the verdict needs a new alarm.
func (o observer) raiseConsumer(v Verdict) {
	key := v.consumerKey()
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

// wasAnnounced reports whether any receiver has got an alarm for the entry.
func (e *Entry) wasAnnounced() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(e.Told)), func(told Told) bool { return told.Event != "" })
}

// alarmKind is the kind that the entry's alarm has, or will have. It may differ from Kind, because a queue's state can
// change without a new alarm.
func (e *Entry) alarmKind() string {
	kind, _, _ := strings.Cut(e.Event, "/")
	return kind
}

// needsNewAlarm reports whether the verdict says something important that the alarm of e has not said.
func (v Verdict) needsNewAlarm(e *Entry, now time.Time) bool {
	if !v.Due {
		return false
	}
	if isNewReminder := !strings.HasSuffix(e.Event, v.Reminder); isNewReminder {
		return true
	}
	switch e.alarmKind() {
	case Paused: // a reminder of a pause does not cover what follows the pause
		return true
	case FallingBehind: // work has stopped, long after this mild alarm
		return v.Incident.StopsWork() && now.Sub(e.Since) > sameIncident
	case Untaken, Held: // these have not said that messages wait, or that most attempts fail with another error
		isOtherProblem := v.Incident.Kind != Untaken && v.Incident.Kind != Held
		return isOtherProblem && !v.Lingers && !v.mayRepeatDeadLetters(e)
	}
	return false
}

// observeBrokers raises and clears the incidents of lost brokers. A broker counts as lost only if no server has had an
// answer about any of its queues.
func (o observer) observeBrokers(s Survey, verdicts []Verdict) {
	// These maps are by broker. unanswered has a key for each broker that may be lost, with its affected queues.
	answered, refused := map[string]bool{}, map[string]bool{}
	unanswered := map[string][]Source{}
	for _, v := range verdicts {
		answered[v.Broker] = answered[v.Broker] || v.Answered
		refused[v.Broker] = refused[v.Broker] || v.Refused
		hasLostPermission := v.Refused && v.EverAnswered
		if v.Unreachable || hasLostPermission {
			unanswered[v.Broker] = append(unanswered[v.Broker], v.Source)
		}
	}
	// If no queue tells how a broker does, go by the survey.
	for name, lost := range s.Unreachable {
		if len(unanswered[name]) == 0 && !answered[name] {
			answered[name] = !lost
			unanswered[name] = nil
		}
	}
	for name, sources := range unanswered {
		if !answered[name] {
			o.raiseLostBroker(name, lostBrokerText(cmp.Or(s.Hosts[name], name), refused[name]), sources)
		}
	}
	for name, works := range answered {
		if works {
			o.clearUnraised(lostBrokerPrefix(name))
		}
	}
}

// lostBrokerPrefix begins the keys of a lost broker's entries. A team's name follows.
func lostBrokerPrefix(brokerName string) string {
	return BrokerLost + "/" + Source{Broker: brokerName}.key()
}

func lostBrokerText(host string, refused bool) string {
	if refused {
		return "Serve has no permission to ask the broker " + host + " about its queues, so their state is unknown"
	}
	return "Serve cannot reach the broker " + host + ", so the state of its queues is unknown"
}

// raiseLostBroker raises one incident for each team that has a queue among sources.
func (o observer) raiseLostBroker(name, text string, sources []Source) {
	if len(sources) == 0 {
		sources = []Source{{Broker: name}}
	}
	byTeam := map[string][]Source{}
	for _, source := range sources {
		team := o.teamOf(source)
		byTeam[team] = append(byTeam[team], source)
	}
	for team, own := range byTeam {
		key := lostBrokerPrefix(name) + team
		o.judged[key] = true
		o.list.Raise(key, key, Incident{Kind: BrokerLost, Sources: own, Team: team, Owner: team, Text: text, Link: "queues"}, o.now)
	}
}

// observeFindings raises an incident for each fault that the doctor (Holdfast's scan of a broker) has found, and clears
// those of the broker that it no longer finds.
func (o observer) observeFindings(brokerName string, findings []DoctorFinding, verdicts []Verdict) {
	prefix := Finding + "/" + Source{Broker: brokerName}.key()
	for _, f := range findings {
		source := Source{Broker: brokerName, Queue: f.Queue}
		key := prefix + f.ID + "/" + f.Subject
		isWatched := slices.ContainsFunc(verdicts, func(v Verdict) bool { return v.Source == source && !v.Unwatched })
		if isWatched && f.OfState { // the queue's state decides about an alarm, since it knows what is normal there
			o.addEvidence(source, f)
			continue
		}
		in := Incident{Kind: Finding, Text: f.ID + ": " + f.Summary, Link: source.Link(), Sources: []Source{source}, Team: o.teamOf(source)}
		in.Owner = in.Team
		isOfUnwatchedQueue := f.Queue != "" && !isWatched
		in.Muted = !f.Acute || isOfUnwatchedQueue
		if f.Queue == "" {
			in.Text = f.ID + ", " + f.Subject + ": " + f.Summary
		}
		if !isWatched {
			in.Link = "doctor"
		}
		o.judged[key] = true
		o.list.Raise(key, key, in, o.now)
	}
	o.clearUnraised(prefix)
}

// addEvidence adds a finding to the incident of its queue, if there is one. An incident about a missing consumer gets
// none, because the finding would only say the same.
func (o observer) addEvidence(source Source, f DoctorFinding) {
	if e := o.list.Open[source.consumerKey()]; e != nil && e.Kind != Stalled {
		e.addEvidence(f.ID + ": " + f.Summary)
	}
}

// Withdraw clears the incidents of a queue that was deleted, or is no longer watched. Their end says so.
func (l *List) Withdraw(source Source, now time.Time) {
	for _, key := range []string{source.consumerKey(), source.legacyHoldKey()} {
		if e := l.Open[key]; e != nil {
			e.Unchecked = true
			l.Clear(key, now)
		}
	}
}
