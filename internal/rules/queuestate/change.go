package queuestate

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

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
		if !slices.Contains(mutableStates(), state) { // the states that can be muted
			return fmt.Errorf("you can mute %s", textfmt.Or(mutableStates()))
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

// passBrakeWarning says what passing the brake can lose.
const passBrakeWarning = "failing messages are now parked, however many they are. Those that match the consumer's sensitive keys are discarded instead"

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
		return []string{passBrakeWarning}, nil
	case c.Action == Accept && q.suggestedLimit() == 0:
		return nil, errors.New("there is no wait to accept: the queue has not passed its limit. Set its max wait instead")
	case c.Action == Pause:
		return q.pauseWarnings(c)
	}
	return nil, nil
}

// pauseWarnings checks a pause against the queue's limits. Unknown limits are a risk too.
func (q *Queue) pauseWarnings(c Change) (warnings []string, err error) {
	// In these texts, "it" is serve, the monitoring server, which looks up the limits.
	whyUnknown := "it has not looked yet, so try again shortly"
	if len(q.Replicas.reporting()) == 0 {
		whyUnknown = "it looks only if it knows a replica of the queue, and it knows none"
	}
	limits := cmp.Or(c.Limits, q.Track.Limits, &queues.Rules{Unknown: whyUnknown})
	var refused RiskError
	for _, risk := range queues.CheckPause(*limits, c.Accepted) {
		warnings = append(warnings, risk.Detail)
		if risk.Level >= queues.Ask { // more than a warning
			refused.Risks = append(refused.Risks, risk)
		}
	}
	if len(refused.Risks) > 0 {
		return nil, &refused
	}
	return warnings, nil
}
