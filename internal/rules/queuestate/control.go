package queuestate

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/consumer/report"
	"github.com/holdfast-mq/holdfast/internal/incident"
	"github.com/holdfast-mq/holdfast/internal/queues"
)

// Control has the settings that operators have made for a queue. It is stored as JSON. A [Change] updates it.
type Control struct {
	Version int64  `json:"version,omitempty"` // the number of its last change in the audit log
	By      string `json:"by,omitempty"`      // who made that change

	// Consumers obey a pause, Rate and PassBrakeUntil, if they send reports to serve, the monitoring server.
	PausedAt  time.Time `json:"paused_at,omitzero"`
	PausedBy  string    `json:"paused_by,omitempty"`
	ResumedAt time.Time `json:"resumed_at,omitzero"`
	Rate      float64   `json:"rate,omitempty"` // of all consumers together, in messages a second; 0 is no limit

	// A consumer's brake pauses it when most messages fail. The brake is off until PassBrakeUntil.
	PassBrakeUntil time.Time `json:"pass_brake_until,omitzero"`

	// The other settings only concern alarms. The max wait is how long a message may wait before the queue is late.
	Muted          []State   `json:"muted,omitempty"`            // these states raise no alarm
	MaxWaitSeconds int64     `json:"max_wait_seconds,omitempty"` // 0 unless an operator has set it
	AcceptedAt     time.Time `json:"accepted_at,omitzero"`       // when somebody accepted a long wait as normal
	ForgottenAt    time.Time `json:"forgotten_at,omitzero"`      // the waits until then do not raise the max wait
	Unwatched      bool      `json:"unwatched,omitempty"`        // the queue raises no alarm at all
	TakenBy        string    `json:"taken_by,omitempty"`         // who has last offered to look after an incident
	TakenAt        time.Time `json:"taken_at,omitzero"`
	SnoozedUntil   time.Time `json:"snoozed_until,omitzero"` // no alarm is sent until then
}

// Paused reports whether a pause is in force.
func (c Control) Paused() bool { return !c.PausedAt.IsZero() }

// Settings describes what consumers are asked to do.
func (c Control) Settings() (all []string) {
	if c.Paused() {
		all = append(all, "paused")
	}
	if c.Rate > 0 {
		all = append(all, fmt.Sprintf("limited to %v a second", c.Rate))
	}
	if !c.PassBrakeUntil.IsZero() {
		all = append(all, "passing the brake")
	}
	return all
}

// Action is something that an operator can do to a queue. The commands and the API's routes have these names.
type Action string

// The actions.
const (
	// These steer the consumers.
	Pause     Action = "pause"
	Resume    Action = "resume"
	Limit     Action = "limit"      // limits their rate
	PassBrake Action = "pass-brake" // turns off the brake, which pauses a consumer when most messages fail

	// These concern the alarms. The max wait is how long a message may wait before the queue is late.
	Mute    Action = "mute"     // silences some states
	Accept  Action = "accept"   // calls the last alarm's wait normal, and sets the max wait that the status suggests
	MaxWait Action = "max-wait" // without a time, it removes the one that was set, or else the learnt one
	Unwatch Action = "unwatch"
	Watch   Action = "watch"
	Take    Action = "take"   // says who looks after the incident
	Snooze  Action = "snooze" // silences the queue for a while
)

// The bounds of a [Change].
const (
	DefaultPassBrake = time.Hour
	maxPassBrake     = 24 * time.Hour
	LeastMaxWait     = 30 * time.Second
	MostMaxWait      = 31 * 24 * time.Hour
	maxSnooze        = 7 * 24 * time.Hour
	minRate          = 0.1
	maxRate          = 1_000_000
)

// Change is one action with its arguments. A zero Rate, For or States ends that setting.
type Change struct {
	Action  Action
	By, Why string

	Rate   float64       // for Limit, in messages a second
	For    time.Duration // for PassBrake, Snooze and MaxWait
	States []State       // for Mute

	// The broker may delete a paused queue's backlog, so a pause is checked against the queue's TTL and other limits.
	Limits   *queues.Rules // if it is nil, the check uses those that a server has last seen
	Accepted []queues.Code // the risks that the operator accepts
}

// Check refuses a change whose arguments are out of range.
func (c Change) Check() error {
	isValidRate := c.Rate == 0 || (c.Rate >= minRate && c.Rate <= maxRate) // false for NaN
	if !isValidRate {
		return fmt.Errorf("the rate must be %v to %d messages a second, or 0 for no limit", minRate, maxRate)
	}
	for _, state := range c.States {
		if !slices.Contains(Mutable(), state) {
			return fmt.Errorf("you can mute %s", textfmt.Or(Mutable()))
		}
	}
	return c.checkDuration()
}

func (c Change) checkDuration() error {
	outside := func(least, most time.Duration) bool { return c.For != 0 && (c.For < least || c.For > most) }
	switch {
	case c.Action == PassBrake && outside(0, maxPassBrake):
		return errors.New("the brake can be passed for up to 24h, and 0s ends that")
	case c.Action == Snooze && outside(0, maxSnooze):
		return errors.New("an incident can be snoozed for up to 7 days, and 0s ends that")
	case c.Action == MaxWait && outside(LeastMaxWait, MostMaxWait):
		return errors.New("the limit must be 30s to 31 days, or 0s to learn it anew")
	}
	return nil
}

// Apply calls [Control.Apply]. For [Accept], it first works out the max wait to set.
func (q *Queue) Apply(change Change, now time.Time) (action, detail string) {
	if change.Action == Accept {
		change.For = q.suggestedLimit()
	}
	return q.Control.Apply(change, now)
}

// Apply makes the change, and describes it for the audit log. For [Accept], change.For must have the new max wait.
func (c *Control) Apply(change Change, now time.Time) (action, detail string) {
	c.By = change.By
	switch change.Action {
	case Pause:
		c.PausedAt = earlier(c.PausedAt, now)
		c.PausedBy = change.By
		return "queue paused", ""
	case Resume:
		if c.Paused() {
			c.ResumedAt = now
		}
		c.PausedAt = time.Time{}
		c.PausedBy = ""
		return "queue resumed", ""
	case Limit:
		c.Rate = change.Rate
		if c.Rate == 0 {
			return "queue limit removed", ""
		}
		return "queue limited", fmt.Sprintf("%v a second", c.Rate)
	case PassBrake:
		c.PassBrakeUntil = now.Add(change.For)
		return "brake passed", "for " + change.For.String()
	default:
		return c.applyToAlarms(change, now)
	}
}

// applyToAlarms makes a change that consumers do not notice.
func (c *Control) applyToAlarms(change Change, now time.Time) (action, detail string) {
	switch change.Action {
	case Accept:
		c.AcceptedAt = now
		c.MaxWaitSeconds = int64(change.For.Seconds())
		return "wait accepted", "the max wait is now " + formatWait(change.For)
	case MaxWait:
		return c.setMaxWait(change.For, now)
	case Unwatch, Watch:
		c.Unwatched = change.Action == Unwatch
		return "queue " + string(change.Action) + "ed", ""
	case Take:
		c.TakenBy = change.By
		c.TakenAt = now
		return "incident taken", ""
	case Snooze:
		c.SnoozedUntil = now.Add(change.For)
		return "incident snoozed", "for " + change.For.String()
	default: // Mute
		c.Muted = slices.Compact(slices.Sorted(slices.Values(change.States)))
		names := strings.Trim(fmt.Sprint(c.Muted), "[]")
		return "queue muted", cmp.Or(names, "nothing")
	}
}

// setMaxWait sets the max wait. A limit of 0 removes the one that an operator has set, or else forgets the learnt one.
func (c *Control) setMaxWait(limit time.Duration, now time.Time) (action, detail string) {
	wasSet := c.MaxWaitSeconds > 0 || !c.AcceptedAt.IsZero()
	c.MaxWaitSeconds = int64(limit.Seconds())
	if limit > 0 {
		return "max wait set", limit.String()
	}
	c.AcceptedAt = time.Time{}
	if wasSet {
		return "max wait removed", ""
	}
	c.ForgottenAt = now
	return "max wait removed", "the learnt waits are forgotten"
}

// PassBrakeWarning says what passing the brake can lose.
const PassBrakeWarning = "failing messages are now parked, however many they are. Those that match the consumer's sensitive keys are discarded instead"

// RiskError refuses a pause during which the broker may delete messages.
type RiskError struct{ Risks []queues.Risk }

// Error implements error.
func (e *RiskError) Error() string {
	var texts, codes []string
	for _, r := range e.Risks {
		texts = append(texts, r.Detail)
		codes = append(codes, string(r.Code))
	}
	return "nothing was paused, because " + strings.Join(texts, ", and ") + ". To pause anyway: --accept-risk " + strings.Join(codes, ",") + ", or accept_risk in the API"
}

// Warnings returns what a person should know before a change. It refuses a risky pause with a [*RiskError], and
// [Accept] if there is no wait to accept.
func (q *Queue) Warnings(c Change) (warnings []string, err error) {
	switch {
	case c.Action == PassBrake && c.For > 0:
		return []string{PassBrakeWarning}, nil
	case c.Action == Accept && q.suggestedLimit() == 0:
		return nil, errors.New("there is no wait to accept: the queue has not passed its limit. Set its max wait instead")
	case c.Action == Pause:
		return q.pauseWarnings(c)
	}
	return nil, nil
}

// pauseWarnings checks a pause against the queue's limits. Unknown limits are a risk too.
func (q *Queue) pauseWarnings(c Change) (warnings []string, err error) {
	whyUnknown := "it has not looked yet, so try again shortly"
	if len(q.Replicas.reporting()) == 0 {
		whyUnknown = "no replica reports to serve, so it does not look, and no consumer would obey"
	}
	limits := cmp.Or(c.Limits, q.Track.Limits, &queues.Rules{Unknown: whyUnknown})
	var refused RiskError
	for _, risk := range queues.CheckPause(*limits, c.Accepted) {
		warnings = append(warnings, risk.Detail)
		if risk.Level >= queues.Ask {
			refused.Risks = append(refused.Risks, risk)
		}
	}
	if len(refused.Risks) > 0 {
		return nil, &refused
	}
	return warnings, nil
}

// Directory is a summary of all queues' records. The console answers the consumers' reports from it, and serve (the
// monitoring server) uses it to choose what to poll.
type Directory struct {
	At        time.Time
	Queues    map[incident.Source]Listing
	BrokerIDs map[string]queues.BrokerID // by the broker's name
}

// Listing is one queue of a [Directory].
type Listing struct {
	Control
	Replicas    int64 // the running consumers that have reported lately
	Active      int64 // those of them that have had messages since their last report
	HasReported bool  // some consumer has reported, perhaps long ago

	// These are copied from the queue's [Track].
	Expected, Unwell, KeepsDeadLetters bool
}

// Answer returns the settings for a replica that has just reported. active says whether it has work.
//
// The queue's rate is divided among the replicas that have work. An idle replica gets the rate divided by all replicas,
// since a burst may reach them all at once.
func (l Listing) Answer(active bool, now time.Time) report.Answer {
	sharers := l.Replicas
	if active {
		sharers = cmp.Or(l.Active, sharers)
	}
	return report.Answer{
		Version:          l.Version,
		Paused:           l.Paused(),
		Rate:             l.Rate / float64(max(sharers, 1)),
		PassBrakeSeconds: int64(max(l.PassBrakeUntil.Sub(now), 0).Seconds()),
		IntervalSeconds:  int64(report.Interval.Seconds()),
	}
}
