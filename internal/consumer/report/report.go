// Package report is the exchange between a consumer and serve, Holdfast's monitoring server. The consumer posts a
// [Report] on its condition, and the [Answer] has an operator's settings, such as a pause. Start with these two types,
// and then [Reporter].
//
// A group is a set of similar errors, named by their fingerprint. A consumer's brake pauses it when most messages fail.
//
// A report has no error text. An error may quote private values of its message, and without that message serve could
// not mask them.
package report

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"time"
)

const (
	// Path is where reports are posted, relative to the URL of serve's web console.
	Path = "api/v1/consumers"

	// Interval is the time between two reports.
	Interval = 5 * time.Second

	// MinInterval is how soon a consumer may report a change.
	MinInterval = time.Second

	// MaxBytes limits a report, and its answer.
	MaxBytes = 8 << 10

	// maxCauses is how many causes a report may name.
	maxCauses = 5

	// MaxName limits a host, a release and the type of an error, in bytes.
	MaxName = 128

	// maxCount limits the numbers in a report. It is far above any real one, and thousands still add up within an int64.
	maxCount = 1 << 50
)

// Report describes one consumer of one queue. It has ages instead of times, because clocks differ.
type Report struct {
	Queue     string `json:"queue"`
	Broker    string `json:"broker,omitempty"`    // one serve can watch several brokers, each under a name
	BrokerID  string `json:"broker_id,omitempty"` // tells brokers apart by hashes, since their URLs may have secrets
	CheckOnly bool   `json:"check,omitempty"`     // serve answers, and keeps nothing
	Consumer
}

// Consumer is the part of a report that serve keeps.
type Consumer struct {
	Instance string `json:"instance"` // identifies one run of the consumer
	Host     string `json:"host,omitempty"`
	Release  string `json:"release,omitempty"`

	Condition        string `json:"condition"`                   // a condition.State, such as "well"
	ConditionSeconds int64  `json:"condition_seconds,omitempty"` // how long it has been in that condition
	BrakedBy         string `json:"braked_by,omitempty"`         // the group of errors for which its brake has paused it
	Detached         bool   `json:"detached,omitempty"`          // it is not subscribed to its queue, or is stopping
	HandedOver       bool   `json:"handed_over,omitempty"`       // it cannot work, and has left its Kafka group
	Stopped          bool   `json:"stopped,omitempty"`
	Active           bool   `json:"active,omitempty"` // it has had messages since its last report

	// BlockedByKeysSeconds is for how long the waiting messages of some keys have kept others out, or 0.
	BlockedByKeysSeconds int64 `json:"blocked_by_keys_seconds,omitempty"`

	// These count the messages that wait in their places for long, and that its broker does not list: the failed ones,
	// and those that the handler has postponed. InPlaceSeconds is the age of their first failure.
	HeldInPlace      int64 `json:"held_in_place,omitempty"`
	PostponedInPlace int64 `json:"postponed_in_place,omitempty"`
	InPlaceSeconds   int64 `json:"in_place_seconds,omitempty"`

	// Done and Failed count attempts since its start.
	Done   int64 `json:"done"`
	Failed int64 `json:"failed"`

	// These count the last minute.
	RecentDone   int64 `json:"recent_done"`
	RecentFailed int64 `json:"recent_failed"`

	// The ages of the last success and the last failure, or 0 for never.
	SuccessSeconds int64 `json:"success_seconds,omitempty"`
	FailureSeconds int64 `json:"failure_seconds,omitempty"`

	TimeoutSeconds int64 `json:"timeout_seconds,omitempty"` // the handler's timeout, if the user has chosen one

	Causes  []Cause `json:"causes,omitempty"`
	Applied int64   `json:"applied,omitempty"` // the Version of the last [Answer] that it has applied
}

// Cause counts the recent failures of one group of similar errors. Group is their fingerprint.
type Cause struct {
	Group string `json:"group"`
	Type  string `json:"type,omitempty"`
	Count int64  `json:"count"`
}

// Answer has an operator's settings for the consumer. It is a state and not a command, so a lost or repeated answer
// does no harm.
type Answer struct {
	Version          int64   `json:"version"` // of these settings; the consumer reports it back as Applied
	Paused           bool    `json:"paused"`
	Rate             float64 `json:"rate"`               // its share of the queue's limit, in calls a second; 0 is none
	PassBrakeSeconds int64   `json:"pass_brake_seconds"` // for this long, its brake stays off
	IntervalSeconds  int64   `json:"interval_seconds"`   // until the next report

	// PauseOnly says that serve has kept nothing of the report, and tells only whether the queue is paused.
	PauseOnly bool `json:"pause_only,omitempty"`
}

// PauseOnlyWarning explains [Answer].PauseOnly to whoever runs the consumer.
const PauseOnlyWarning = "serve does not admit this consumer's user. The consumer obeys a pause, but no rate limit, and serve does not show it. " +
	"To change that, set up a sign-in with a token for consumers, or on Linux add the user to the group holdfast"

var (
	// wordPattern matches an id or a state. It may be empty.
	wordPattern = regexp.MustCompile(`^[\w-]{0,64}$`)
	// typePattern matches the types of errors that a consumer may put into a Cause: a type's name in some language
	// (*pgconn.PgError, Net::ReadTimeout, App\Error), or "HTTP 503", "exit 1" or "worker crash" from Holdfast's
	// sidecar. Anything else may be free text, which a report must not have, so the consumer leaves it out.
	typePattern = regexp.MustCompile(`^(\*?[A-Za-z_][\w.:$\\]*|(HTTP|exit) \d+|worker crash)$`)
)

// Check refuses a report that no real consumer would send. Its errors quote nothing from the report, which is
// untrusted.
func (r *Report) Check() error {
	switch {
	case r.Queue == "" || r.Instance == "" || r.Condition == "":
		return errors.New("a report needs queue, instance and condition")
	case len(r.Causes) > maxCauses:
		return fmt.Errorf("a report has at most %d causes", maxCauses)
	}
	words := []string{r.Instance, r.Condition, r.BrakedBy}
	longest := max(len(r.Host), len(r.Release))
	counts := []int64{
		r.Done, r.Failed, r.RecentDone, r.RecentFailed, r.ConditionSeconds, r.SuccessSeconds, r.FailureSeconds, r.TimeoutSeconds, r.BlockedByKeysSeconds,
		r.HeldInPlace, r.PostponedInPlace, r.InPlaceSeconds,
	}
	for _, c := range r.Causes {
		words = append(words, c.Group)
		longest = max(longest, len(c.Type))
		counts = append(counts, c.Count)
	}
	switch {
	case slices.ContainsFunc(words, func(word string) bool { return !wordPattern.MatchString(word) }):
		return errors.New("instance, condition and groups have at most 64 letters, digits, - and _")
	case longest > MaxName:
		return fmt.Errorf("host, release and types have at most %d bytes", MaxName)
	case slices.Min(counts) < 0 || slices.Max(counts) > maxCount:
		return errors.New("a count is negative or too large")
	}
	return nil
}

// Age returns the seconds since t. A report uses 0 for never, so it is 0 only if t is zero, and otherwise at least 1.
func Age(t, now time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return max(int64(now.Sub(t).Seconds()), 1)
}
