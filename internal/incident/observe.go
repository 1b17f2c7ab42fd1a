package incident

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"
)

// Verdict is what the state of a queue means for the list.
type Verdict struct {
	Source
	Held int64 // may be [Unknown]

	// Incident has no Kind if the queue is well, or Undecided.
	Incident  Incident
	Undecided bool
	Due       bool   // it has lasted long enough to be announced
	Reminder  string // a new value announces it again
	Lingers   bool   // it is only due because the queue has not caught up

	Answered, Unreachable bool // about its broker
	Refused, EverAnswered bool // a login may never have had the right to ask

	Began     time.Time
	Dismissal string // if it is set, an alert ends at once
	Unwatched bool
	Busy      bool      // its consumers have had messages lately
	MayLose   bool      // its broker deletes messages
	LostAt    time.Time // its broker was last seen to have deleted unread messages

	StandsStill bool   // messages wait too long, and none has left lately
	MayBeNormal bool   // its alarm is about a wait, which a person could allow
	Learnt      string // says how its last alarm has raised the max wait
	Leftovers   Leftovers

	DeadLetters DeadLetterNews
	Wave, Hold  Failures
}

// DeadLetterNews is about the last dead letters of a queue. Ending is for an incident during which they came.
type DeadLetterNews struct {
	LastAt time.Time
	Places []string
	Rate   int64 // in five minutes
	Ending string

	MayBeLive bool // as in [Incident]
}

// Observe raises and clears the incidents of queues. It returns the keys of those that it could judge.
func (l *List) Observe(s Survey, verdicts []Verdict, teamOf func(Source) string, now time.Time) (judged map[string]bool) {
	o := observer{list: l, teamOf: teamOf, now: now, judged: map[string]bool{}}
	for _, listing := range s.Listings {
		o.observeListing(listing)
	}
	for _, v := range verdicts { // first, so that an incident that ends now knows of them
		o.noteDeadLetters(v, s.Listings)
	}
	for _, v := range verdicts {
		o.observeReleasedHold(v)
		o.observeConsumer(v)
	}
	o.observeBrokers(s, verdicts)
	o.reportLeftovers(s, verdicts)
	for name, findings := range s.Findings {
		o.observeFindings(name, findings, verdicts)
	}
	return o.judged
}

type observer struct {
	list   *List
	teamOf func(Source) string
	now    time.Time
	judged map[string]bool
}

func (o observer) raise(key string, at Source, in Incident) {
	in.Sources = []Source{at}
	in.Team = o.teamOf(at)
	in.Owner = cmp.Or(in.Owner, in.Team)
	o.judged[key] = true
	o.list.Raise(key, in.Kind+"/"+Source{at.Broker, cmp.Or(in.Place, at.Queue)}.key(), in, o.now)
}

func (o observer) clear(key string) {
	o.judged[key] = true
	o.list.Clear(key, o.now)
}

func (o observer) clearOthers(prefix string) {
	for key := range o.list.Open {
		if strings.HasPrefix(key, prefix) && !o.judged[key] {
			o.clear(key)
		}
	}
}

// announced returns an entry that is past its delay, or nil.
func (o observer) announced(key string) *Entry {
	if e := o.list.Open[key]; e != nil && !e.Pending {
		return e
	}
	return nil
}

const consumerPrefix = "consumer/"

func (in Source) consumerKey() string { return consumerPrefix + in.key() }

func (o observer) observeConsumer(v Verdict) {
	key := v.consumerKey()
	o.dismiss(key, v.Dismissal)
	e := o.announced(key)
	if e != nil {
		e.HasLost = e.HasLost || v.LostAt.After(e.Since)
		e.Learnt = v.Learnt
	}
	caughtUp := e != nil && !v.Due && e.Kind != Paused && !slices.Contains([]string{Paused, Failing, Untaken, Held}, v.Incident.Kind)
	switch {
	case v.Unwatched:
		delete(o.list.Open, key)
	case v.Incident.Kind != "" && !caughtUp:
		o.raiseConsumer(v)
	case !v.Undecided:
		o.clear(key)
	case o.announced(key) == nil:
		delete(o.list.Open, key)
	}
}

func (o observer) dismiss(key, why string) {
	if e := o.announced(key); e != nil && why != "" {
		e.Dismissal = why
		e.Muted = true // whoever has not heard of it need not
		o.list.end(e, o.now)
	}
}

// raiseConsumer announces one outage once, whichever forms it takes.
func (o observer) raiseConsumer(v Verdict) {
	key := v.consumerKey()
	event := ""
	if e := o.announced(key); e != nil && e.PartOf == "" && !v.isNewsAfter(e, o.now) {
		event = e.Event
	}
	o.raise(key, v.Source, v.Incident)
	e := o.list.Open[key]
	e.Event = cmp.Or(event, e.Event+v.Reminder)
	e.Began = cmp.Or(e.Began, v.Began)
	e.MayBeNormal = v.MayBeNormal
	e.MayHaveLost = e.MayHaveLost || v.MayLose
	e.noteDeadLetters(v.DeadLetters)
	e.Pending = e.Pending && !v.Due
	if event == "" && v.Due && e.PartOf == "" {
		e.DueAt = o.now
	}
	e.followFailures(v)
	e.followFailing(v)
}

func (e *Entry) wasTold() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(e.Told)), func(told Told) bool { return told.Event != "" })
}

// announcedKind may differ from Kind, since a queue's change of state is no news.
func (e *Entry) announcedKind() string {
	kind, _, _ := strings.Cut(e.Event, "/")
	return kind
}

// isNewsAfter is true for a reminder, for the end of a pause, and if work stops long after a mild alarm. An alarm about
// failed messages has not told of a wait, or that most attempts fail with another error.
func (v Verdict) isNewsAfter(e *Entry, now time.Time) bool {
	earlier, ofMessages := e.announcedKind(), []string{Untaken, Held}
	hasStopped := earlier == FallingBehind && v.Incident.StopsWork() && now.Sub(e.Since) > sameIncident
	isOtherTrouble := slices.Contains(ofMessages, earlier) && !slices.Contains(ofMessages, v.Incident.Kind) && !v.Lingers && !v.mayRepeatDeadLetters(e)
	return v.Due && (hasStopped || isOtherTrouble || earlier == Paused || !strings.HasSuffix(e.Event, v.Reminder))
}

// observeBrokers takes a broker for lost only if no server has had an answer about any of its queues.
func (o observer) observeBrokers(s Survey, verdicts []Verdict) {
	answered, refused := map[string]bool{}, map[string]bool{}
	silent := map[string][]Source{}
	for _, v := range verdicts {
		answered[v.Broker] = answered[v.Broker] || v.Answered
		refused[v.Broker] = refused[v.Broker] || v.Refused
		if v.Unreachable || v.Refused && v.EverAnswered {
			silent[v.Broker] = append(silent[v.Broker], v.Source)
		}
	}
	for name, lost := range s.Unreachable {
		if len(silent[name]) == 0 && !answered[name] {
			answered[name] = !lost
			silent[name] = nil
		}
	}
	for name, sources := range silent {
		if !answered[name] {
			o.raiseLostBroker(name, lostBrokerText(cmp.Or(s.Hosts[name], name), refused[name]), sources)
		}
	}
	for name, works := range answered {
		if works {
			o.clearOthers(BrokerLost + "/" + Source{Broker: name}.key())
		}
	}
}

func lostBrokerText(host string, refused bool) string {
	if refused {
		return "Serve has no permission to ask the broker " + host + " about its queues, so their state is unknown"
	}
	return "Serve cannot reach the broker " + host + ", so the state of its queues is unknown"
}

func (o observer) raiseLostBroker(name, text string, sources []Source) {
	if len(sources) == 0 {
		sources = []Source{{Broker: name}}
	}
	byTeam := map[string][]Source{}
	for _, in := range sources {
		team := o.teamOf(in)
		byTeam[team] = append(byTeam[team], in)
	}
	for team, own := range byTeam {
		key := BrokerLost + "/" + Source{Broker: name, Queue: team}.key()
		o.judged[key] = true
		o.list.Raise(key, key, Incident{Kind: BrokerLost, Sources: own, Team: team, Owner: team, Text: text, Link: "queues"}, o.now)
	}
}

func (o observer) observeFindings(brokerName string, findings []DoctorFinding, watched []Verdict) {
	prefix := Finding + "/" + Source{Broker: brokerName}.key()
	for _, f := range findings {
		at := Source{Broker: brokerName, Queue: f.Queue}
		key := prefix + f.ID + "/" + f.Subject
		isWatched := slices.ContainsFunc(watched, func(v Verdict) bool { return v.Source == at && !v.Unwatched })
		if isWatched && f.OfState {
			o.addEvidence(at, f)
			continue
		}
		in := Incident{Kind: Finding, Text: f.ID + ": " + f.Summary, Link: at.Link(), Sources: []Source{at}, Team: o.teamOf(at)}
		in.Owner = in.Team
		in.Muted = !f.Acute || f.Queue != "" && !isWatched
		if f.Queue == "" {
			in.Text = f.ID + ", " + f.Subject + ": " + f.Summary
		}
		if !isWatched {
			in.Link = "doctor"
		}
		o.judged[key] = true
		o.list.Raise(key, key, in, o.now)
	}
	o.clearOthers(prefix)
}

// addEvidence is for a finding that a queue's state outranks, since that knows what is normal there.
func (o observer) addEvidence(at Source, f DoctorFinding) {
	if e := o.list.Open[at.consumerKey()]; e != nil && e.Kind != Stalled { // the doctor would say the same
		e.addEvidence(f.ID + ": " + f.Summary)
	}
}

// Withdraw ends the incidents of a queue that was deleted, or is no longer watched.
func (l *List) Withdraw(in Source, now time.Time) {
	for _, key := range []string{in.consumerKey(), in.holdKey()} {
		if e := l.Open[key]; e != nil {
			e.Unchecked = true
			l.Clear(key, now)
		}
	}
}
