// Package brake notices when most messages fail.
//
// A consumer parks a message that has failed for good: it moves the message to a queue where it waits for a person.
// After a bad deploy, that could happen to a whole queue. A consumer with a brake stops first: see [Config].
//
// [Counter] does the counting. You can use it for anything else that should
// stop in such a case.
package brake

import (
	"errors"
	"fmt"
	"time"
)

const (
	defaultWindow = time.Minute
	defaultMin    = 20

	minWindow = time.Second
	maxWindow = time.Hour
	maxMin    = 1_000_000 // the largest Config.Min
	minProbe  = time.Second
	maxProbe  = 24 * time.Hour
)

// Config says when a consumer stops, or "trips" its brake. The zero value sets no brake, so a consumer keeps its
// default: see also [Off].
//
// A consumer counts the messages with a final outcome: done, parked or discarded. Each
// process counts for itself, and starts again after a restart. All failures count
// together, because one cause can have many error texts.
//
// The consumer adds a rule to those of [Counter]. A message that is parked after retries began to fail a while ago.
// So it counts only if the failures also exceed Share over the whole time since its first attempt.
type Config struct {
	// Share is the share of the messages in a window that the failures must exceed: above 0 and below 1. It has no
	// default.
	Share float64

	// Window is the period over which messages are counted: 1 s to 1 h. 0 means one
	// minute.
	Window time.Duration

	// Min is the least number of failures in a window that trips the brake: 1 to 1,000,000. 0 means 20. The message
	// that trips it is not parked.
	Min int

	// Probe is how often a braked consumer lets one message in: 1 s to 24 h. If that
	// message succeeds, the brake is released. If it fails, the consumer's retry policy decides what
	// happens to it. So at most one message is parked in each interval. 0 lets none in:
	// then only Consumer.Resume releases the brake.
	Probe time.Duration
}

// Off turns off the brake of a consumer that has one by default.
var Off = Config{Share: -1}

// On reports whether there is a brake.
func (c Config) On() bool { return c != Config{} && c != Off }

// WithDefaults returns c with the defaults filled in.
func (c Config) WithDefaults() Config {
	if !c.On() {
		return c
	}
	if c.Window == 0 {
		c.Window = defaultWindow
	}
	if c.Min == 0 {
		c.Min = defaultMin
	}
	return c
}

// Validate checks a configuration that has its defaults. Each line of the error names a
// field, its limit and the value.
func (c Config) Validate() error {
	if !c.On() {
		return nil
	}
	var errs []error
	require := func(ok bool, field, bound string, value any) {
		if !ok {
			errs = append(errs, fmt.Errorf("brake: %s must be %s, not %v", field, bound, value))
		}
	}
	require(0 < c.Share && c.Share < 1, "Share", "above 0 and below 1", c.Share)
	require(minWindow <= c.Window && c.Window <= maxWindow, "Window", fmt.Sprintf("%v to %v", minWindow, maxWindow), c.Window)
	require(1 <= c.Min && c.Min <= maxMin, "Min", fmt.Sprintf("1 to %d", maxMin), c.Min)
	probeInRange := minProbe <= c.Probe && c.Probe <= maxProbe
	require(c.Probe == 0 || probeInRange, "Probe", fmt.Sprintf("0 or %v to %v", minProbe, maxProbe), c.Probe)
	return errors.Join(errs...)
}

const (
	// windowBuckets is how many intervals a window has. It slides by one interval at a time.
	windowBuckets = 12

	// maxFingerprints bounds the memory: it is how many kinds of error one bucket tells apart. Further ones count only
	// towards its totals.
	maxFingerprints = 64
)

// Counter counts successes and failures in a sliding window of the length [Config].Window. The caller passes the time.
// Its methods must not be called concurrently.
type Counter struct {
	cfg     Config
	buckets [windowBuckets]windowBucket // a ring, with one bucket for each interval of the window
	latest  int64                       // the interval of the last Add
}

type windowBucket struct {
	interval      int64 // the interval that it counts, numbered from the Unix epoch
	total         int
	failures      int
	byFingerprint map[string]int // the failures
}

// NewCounter returns a counter for c, which must have its defaults and be valid.
func NewCounter(c Config) *Counter { return &Counter{cfg: c} }

// Add counts one message, and reports whether the brake must trip. fingerprint identifies the kind of error with which
// the message has failed. It is empty if the message did not fail.
func (c *Counter) Add(now time.Time, fingerprint string) (trips bool) {
	intervalNanos := max(int64(c.cfg.Window)/windowBuckets, 1)
	interval := now.UnixNano() / intervalNanos
	// The conversion keeps the index from being negative for a time before 1970.
	bucket := &c.buckets[uint64(interval)%windowBuckets]
	if bucket.interval != interval { // it is left from an earlier round of the ring
		*bucket = windowBucket{interval: interval}
	}
	c.latest = interval
	bucket.total++
	if fingerprint == "" {
		return false
	}
	bucket.failures++
	_, known := bucket.byFingerprint[fingerprint]
	hasRoom := len(bucket.byFingerprint) < maxFingerprints
	if known || hasRoom {
		if bucket.byFingerprint == nil {
			bucket.byFingerprint = map[string]int{}
		}
		bucket.byFingerprint[fingerprint]++
	}
	return c.exceeds(0, c.cfg.Share)
}

// inWindow reports whether bucket belongs to the window that ends at the last Add. Its age is negative if the clock has
// gone back.
func (c *Counter) inWindow(bucket windowBucket) bool {
	age := c.latest - bucket.interval
	return 0 <= age && age < windowBuckets
}

// Near reports whether the next failure may trip the brake. Successes may leave the window before that failure comes,
// which raises the share of failures. As a rough margin for that, Near tests against only 80 % of Share.
func (c *Counter) Near() bool {
	const nextFailure, margin = 1, 0.8
	return c.exceeds(nextFailure, margin*c.cfg.Share)
}

// exceeds reports whether the window's failures, with extraFailures added, reach Min and exceed share.
func (c *Counter) exceeds(extraFailures int, share float64) bool {
	all, failures := extraFailures, extraFailures
	for _, bucket := range c.buckets {
		if c.inWindow(bucket) {
			all += bucket.total
			failures += bucket.failures
		}
	}
	return failures >= c.cfg.Min && float64(failures) > share*float64(all)
}

// MostFrequent returns a fingerprint with the most failures in the window that ends at
// the last [Counter.Add], or "" if nothing has failed in it.
func (c *Counter) MostFrequent() (most string) {
	sums := map[string]int{}
	for _, bucket := range c.buckets {
		if !c.inWindow(bucket) {
			continue
		}
		for fingerprint, n := range bucket.byFingerprint {
			sums[fingerprint] += n
			if sums[fingerprint] > sums[most] {
				most = fingerprint
			}
		}
	}
	return most
}
