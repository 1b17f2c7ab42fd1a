package report

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"
)

const (
	// causeLifetime is how long a cause is reported after its last failure. It outlasts the longest delay of the
	// default backoff.
	causeLifetime = 2 * time.Minute

	maxTrackedCauses = 100
)

// Failures counts a consumer's failed attempts for its reports, in total and by cause. A cause is a group of similar
// errors. It is safe for concurrent use, and its zero value is ready.
type Failures struct {
	mu     sync.Mutex
	total  int64
	last   time.Time
	causes map[string]*trackedCause
}

type trackedCause struct {
	Cause
	last time.Time
}

// Add counts a failed attempt. group is the error's fingerprint, or empty. A report must have no error text, but a
// service can give any text as errorType, so that is kept only if it looks like the name of a type.
func (f *Failures) Add(group, errorType string, now time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.total++
	f.last = now
	if f.causes == nil {
		f.causes = map[string]*trackedCause{}
	}
	c := f.causes[group]
	if c == nil {
		if group == "" || len(f.causes) >= maxTrackedCauses {
			return
		}
		c = &trackedCause{Cause: Cause{Group: group}}
		if len(errorType) <= MaxName && typePattern.MatchString(errorType) {
			c.Type = errorType
		}
		f.causes[group] = c
	}
	c.Count++
	c.last = now
}

// Describe fills in the fields of c that concern failures. It first forgets the causes that have expired.
func (f *Failures) Describe(c *Consumer, now time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.causes, func(_ string, cause *trackedCause) bool { return now.Sub(cause.last) > causeLifetime })
	var all []Cause
	for _, cause := range f.causes {
		all = append(all, cause.Cause)
	}
	c.Failed = f.total
	c.FailureSeconds = Age(f.last, now)
	c.Causes = Largest(all)
}

// Largest sorts causes in place, most frequent first, and returns the first [maxCauses].
func Largest(causes []Cause) []Cause {
	slices.SortFunc(causes, func(a, b Cause) int { return cmp.Or(cmp.Compare(b.Count, a.Count), cmp.Compare(a.Group, b.Group)) })
	return causes[:min(len(causes), maxCauses)]
}
