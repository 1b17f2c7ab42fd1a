package queuestate

import (
	"maps"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/consumer/condition"
	"github.com/holdfast-mq/holdfast/internal/consumer/report"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

const (
	// SilentAfter is how long after its last report a replica counts as silent.
	SilentAfter = 4 * report.Interval

	// ForgetAfter is how long after its last report a replica is still listed.
	ForgetAfter = 5 * time.Minute

	// failureLifetime is how long a failure suggests that failures go on. It outlasts the longest delay of the default
	// backoff schedule.
	failureLifetime = 100 * time.Second
)

// Replica is the last report of one consumer that reports to serve, the monitoring server.
type Replica struct {
	Source incident.Source `json:"-"`
	report.Consumer
	At     time.Time `json:"at"`
	Silent bool      `json:"silent,omitempty"`
}

// timeOfAge turns an age in the report into a time. An age of 0 means never, and gives the zero time.
func (r Replica) timeOfAge(seconds int64) time.Time {
	if seconds == 0 {
		return time.Time{}
	}
	return r.At.Add(-time.Duration(seconds) * time.Second)
}

// LastSuccess is when the replica last processed a message, or zero.
func (r Replica) LastSuccess() time.Time { return r.timeOfAge(r.SuccessSeconds) }

// Label is the replica's condition for people.
func (r Replica) Label() string {
	// The condition Failing comes from the latest calls alone. The counts of the last minute say more.
	mostlySucceeds := r.is(condition.Failing) && r.RecentDone > r.RecentFailed
	switch {
	case r.Silent:
		return "unknown"
	case r.Detached && r.is(condition.Well):
		return "not attached"
	case r.isBlockedByKeys():
		return "blocked by keys"
	case r.is(condition.Well), mostlySucceeds:
		return "consuming"
	case r.is(condition.Waiting):
		return "holding"
	case r.is(condition.Braked):
		return "paused by the brake"
	case r.is(condition.Outage):
		return "paused for an outage"
	}
	return r.Condition
}

func (r Replica) is(states ...condition.State) bool {
	return slices.Contains(states, condition.State(r.Condition))
}

// isFailingNow reports whether the replica's calls are failing. A consumer calls itself failing until its next success,
// even if it gets no messages. So there must also be a sign that the failures go on.
func (r Replica) isFailingNow() bool {
	failedLately := r.FailureSeconds < int64(failureLifetime.Seconds())
	goesOn := failedLately || r.Active || r.HandedOver // HandedOver: it cannot work, and has left its Kafka group
	return r.is(condition.Failing) && goesOn
}

func (r Replica) waitsForDependency() bool { return r.is(condition.Outage, condition.Waiting) }

// isBlockedByKeys is false while the replica waits for a dependency, which is then why its keys wait.
func (r Replica) isBlockedByKeys() bool { return r.BlockedByKeysSeconds > 0 && !r.waitsForDependency() }

func (r Replica) consumes() bool {
	return !r.Detached && !r.is(condition.Outage, condition.Paused, condition.Braked)
}

type replicas []Replica

func (all replicas) matching(match func(Replica) bool) (some replicas) {
	for _, r := range all {
		if match(r) {
			some = append(some, r)
		}
	}
	return some
}

func (all replicas) reporting() replicas {
	return all.matching(func(r Replica) bool { return !r.Silent && !r.Stopped })
}

// earliestConditionStart returns when the first of the replicas entered its current condition, or else now.
func (all replicas) earliestConditionStart(now time.Time) time.Time {
	since := now
	for _, r := range all {
		since = earlier(since, r.timeOfAge(r.ConditionSeconds))
	}
	return since
}

func (all replicas) releases() (names []string) {
	for _, r := range all {
		if r.Release != "" && r.Release != "unknown" && !slices.Contains(names, r.Release) {
			names = append(names, r.Release)
		}
	}
	slices.Sort(names)
	return names
}

// causes adds up the replicas' failures by group of errors, and returns the largest groups.
func (all replicas) causes() (largest []Cause) {
	sums := map[string]report.Cause{}
	for _, r := range all {
		for _, c := range r.Causes {
			c.Count += sums[c.Group].Count // c is a copy, and becomes the new sum
			sums[c.Group] = c
		}
	}
	for _, c := range report.Largest(slices.Collect(maps.Values(sums))) {
		largest = append(largest, Cause{Cause: c})
	}
	return largest
}

// earlier returns the earlier of two times, ignoring one that is zero.
func earlier(a, b time.Time) time.Time {
	if a.IsZero() {
		return b
	}
	if !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
