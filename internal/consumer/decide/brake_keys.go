package decide

import (
	"maps"
	"time"
)

const maxRecentKeys = 1024

// recentKeys has the last outcome of each key. One broken customer may have most of the traffic, and must not stop the
// others. So a key that keeps failing trips the default brake only if too many of the keys fail.
//
// It is empty until a message fails, so that healthy traffic costs nothing, and only later successes count.
type recentKeys struct {
	last     map[string]keyOutcome
	failedAt time.Time // of any key
}

type keyOutcome struct {
	hasFailed bool
	at        time.Time
}

// add records an outcome, and reports whether it is a failure that follows one of the same key.
func (k *recentKeys) add(key string, hasFailed bool, now time.Time, window time.Duration) (failsAgain bool) {
	if k.last != nil && now.Sub(k.failedAt) > window {
		k.last = nil
	}
	if key == "" || k.last == nil && !hasFailed {
		return false
	}
	before := k.last[key]
	if k.last == nil {
		k.last = map[string]keyOutcome{}
	}
	for other := range k.last { // makes room at random, which keeps the share
		if len(k.last) < maxRecentKeys {
			break
		}
		delete(k.last, other)
	}
	k.last[key] = keyOutcome{hasFailed, now}
	if hasFailed {
		k.failedAt = now
	}
	return hasFailed && before.hasFailed
}

// failedShare returns the share of the keys in the window whose last outcome was a failure.
func (k *recentKeys) failedShare(now time.Time, window time.Duration) float64 {
	maps.DeleteFunc(k.last, func(_ string, o keyOutcome) bool { return now.Sub(o.at) > window })
	failed := 0
	for _, o := range k.last {
		if o.hasFailed {
			failed++
		}
	}
	return float64(failed) / float64(max(len(k.last), 1))
}
