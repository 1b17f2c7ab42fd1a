// Package defaults has the values that a zero policy stands for.
package defaults

import (
	"fmt"
	"time"
)

// The defaults of a policy's fields.
const (
	Hold    = 10 * time.Minute
	Laps    = 12
	Crashes = 5
	Timeout = 25 * time.Minute
)

// Backoff returns a new copy of the default schedule.
func Backoff() []time.Duration {
	return []time.Duration{time.Second, 10 * time.Second, 30 * time.Second, 90 * time.Second}
}

// OwnBackoffWarning says what a schedule of the user's costs in an outage. setting is the one that holds instead.
func OwnBackoffWarning(backoff []time.Duration, setting string) string {
	var sum time.Duration
	for _, delay := range backoff {
		sum += delay
	}
	when := fmt.Sprintf("after failing for %v", sum)
	if len(backoff) == 0 {
		when = "at its first failure"
	}
	return fmt.Sprintf("with this backoff, a good message is parked %s in a bad deploy, or in an outage that no health check sees; to hold it instead, set %s", when, setting)
}
