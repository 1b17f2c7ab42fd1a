package queuestate

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Control has the settings that operators have made for a queue. It is stored as JSON. A [Change] updates it.
type Control struct {
	Version int64  `json:"version,omitempty"` // the number of its last change in the audit log
	By      string `json:"by,omitempty"`      // who made that change

	// Consumers obey a pause, Rate and PassBrakeUntil, if they send reports to serve, the monitoring server.
	PausedAt   time.Time `json:"paused_at,omitzero"`
	PausedBy   string    `json:"paused_by,omitempty"`
	PauseEvent int64     `json:"pause_event,omitempty"` // the number of the event in the audit log that has its reason
	ResumedAt  time.Time `json:"resumed_at,omitzero"`
	Rate       float64   `json:"rate,omitempty"` // of all consumers together, in messages a second; 0 is no limit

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

// PausedAction is the action of a pause in the audit log.
const PausedAction = "queue paused"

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
		c.PausedAt = earlier(c.PausedAt, now) // now, unless the queue is paused already
		c.PausedBy = change.By
		return PausedAction, ""
	case Resume:
		if c.Paused() {
			c.ResumedAt = now
		}
		c.PausedAt = time.Time{}
		c.PausedBy = ""
		c.PauseEvent = 0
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
		names := strings.Trim(fmt.Sprint(c.Muted), "[]") // separated by spaces
		return "queue muted", cmp.Or(names, "nothing")
	}
}

// setMaxWait sets the max wait. A limit of 0 removes the one that an operator has set. If there is none, it forgets the
// one that was learnt from the queue's long waits.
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
