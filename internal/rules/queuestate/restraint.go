package queuestate

import (
	"fmt"

	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

// To its broker, a queue that is paused, braked or limited looks as if its service were dead or slow. Advice to start
// that service, or to add consumers, would then be wrong. This file names the real cause for all who give advice.

// limitReachedShare is the share of a rate limit from which that limit, and not the service, sets the pace. A little is
// lost because the replicas divide the rate.
const limitReachedShare = 0.7

const limitAdvice = "Raise or remove that rate limit. More consumers do not help, because they share it"

// Restraint returns what slows or stops the queue's consumers on purpose. It is zero if nothing does.
func (s Status) Restraint() incident.Restraint {
	switch {
	case s.State == Paused:
		return incident.Restraint{Cause: s.Control.PausedBy + " has paused it", Advice: incident.Incident{Kind: incident.Paused}.Remedy()}
	case s.BrakedBy != "":
		return incident.Restraint{Cause: "the brake has paused its consumer", Advice: incident.Incident{Kind: incident.Braked}.Remedy()}
	case s.reachesLimit():
		return incident.Restraint{Cause: fmt.Sprintf("it is limited to %v a second", s.Control.Rate), Advice: limitAdvice}
	}
	return incident.Restraint{}
}

func (s Status) reachesLimit() bool {
	attemptsPerMinute := max(s.DonePerMinute, 0) + max(s.FailedPerMinute, 0)
	isObeyed := s.Control.Rate > 0 && s.Reporting > 0
	return isObeyed && float64(attemptsPerMinute) >= limitReachedShare*s.Control.Rate*60
}

// blameLimit names a rate limit as the cause, if that is why the queue falls behind or has not caught up.
func (j *judge) blameLimit(f finding) finding {
	if f.kind != incident.FallingBehind || !j.status.reachesLimit() {
		return f
	}
	f.remark = fmt.Sprintf("Its consumers are limited to %v a second", j.status.Control.Rate)
	f.reason += ". " + f.remark
	f.hasFigures = true
	f.advice = limitAdvice
	return f
}
