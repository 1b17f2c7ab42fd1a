package dlqformat

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// Many teams write their own retry code, which records a failure in headers of their choice. This file reads those
// headers: the ones that the user has named in flags or in the configuration ([Custom]), and some usual names.

// Custom names the headers that the user's own retry code writes. In each list, the first that a message has counts.
// Error and Origin may also name a field of a JSON wrapper (see wrapper.go), as body.FIELD.
type Custom struct {
	Error   []string // the text of the error; a replay removes it
	Origin  []string // the queue in which the message failed
	Counter []string // the number of retries so far; a replay removes it
	Remove  []string // anything else that a replay removes
	Payload []string // the field of a wrapper that a replay sends: see [CheckPayload]
}

// usualHeaders are recognised without a setting. They leave out names such as "error" and "x-retries", which may be a
// producer's data or a limit. Of these headers, a replay removes only the counters.
var usualHeaders = Custom{
	Error:   []string{"x-error", "x-error-message", "x-last-error", "x-error-reason", "x-failure-reason", "x-exception"},
	Origin:  []string{"x-original-queue", "x-origin-queue", "x-source-queue"},
	Counter: []string{"x-retry-count", "x-retries-count", "x-retry-attempt", "x-redelivered-count"},
}

// usualTopics are the usual names of the header with the source topic, on Kafka.
var usualTopics = []string{"x-original-topic", "x-origin-topic", "x-source-topic", "original-topic", "original_topic", "dlq-original-topic", "dlq.original.topic"}

// CheckName returns an error if the header name cannot be part of a [Custom].
func CheckName(name string) error {
	switch lower := strings.ToLower(name); {
	case name == "" || len(name) > MaxRoute:
		return fmt.Errorf("the name of a header has 1 to %d bytes", MaxRoute)
	case strings.HasPrefix(lower, "x-holdfast-"), isDeathHeader(lower):
		return fmt.Errorf("%q is a header of Holdfast or of the broker, and needs no setting", name)
	}
	return nil
}

// attemptsFromCounters returns the first of these retry counters that t has, plus one for the first attempt. It returns
// 0 if t has none.
func (t table) attemptsFromCounters(counters []string) int {
	if i := slices.IndexFunc(counters, t.has); i >= 0 {
		return t.count(counters[i]) + 1
	}
	return 0
}

// withCustom adds the error and the attempts from the user's own headers to r. Headers that the user has named override
// the library's record. The usual ones only fill its gaps.
func withCustom(r Record, l DeadLetter) Record {
	c, h := l.Custom, table(l.Headers)
	r.Error = cmp.Or(h.firstNonEmpty(c.Error), r.Error, h.firstNonEmpty(usualHeaders.Error))
	r.Attempts = cmp.Or(h.attemptsFromCounters(c.Counter), r.Attempts, h.attemptsFromCounters(usualHeaders.Counter))
	return r
}

// withCustomOrigin fills in the queue from the user's own headers, if c has none.
func withCustomOrigin(c Claim, l DeadLetter) Claim {
	h := table(l.Headers)
	queue := h.firstNonEmpty(l.Custom.Origin)
	brokerHasRecord := l.DeadLettered || h.has("x-death")
	if queue == "" && !brokerHasRecord { // the usual names are a guess, which must not cast doubt on the broker's record
		queue = cmp.Or(h.firstNonEmpty(usualHeaders.Origin), l.Custom.kafkaSource(h).Topic)
	}
	if c.Queue == "" && queue != "" {
		c.Queue = queue
		c.Moved = true // the user's code, and not the broker, has published it to the dead-letter queue
	}
	return c
}

func (c Custom) isOwnFailureField(name string) bool {
	isCounter := slices.Contains(usualHeaders.Counter, name) || slices.Contains(c.Counter, name)
	return isCounter || slices.Contains(c.Error, name) || slices.Contains(c.Remove, name)
}

// GuessedCounters returns the headers that count as retry counters only by their usual name, with their values. The
// user has not named them, so a replay may choose to keep them.
//
// A replay removes the counters and error headers that you have named. It keeps a counter with a usual name unless
// `x-death` shows a delay queue, so that copy gets one attempt. The reason is that your code may publish a retry to the
// exchange that delivered the message, which after a replay is `<namespace>.replay.<queue>`, and would lose it there.
// Let your service's user write to that exchange before you reset the counter with --counter-header or
// --retry-permitted.
func GuessedCounters(headers map[string]any, c Custom) map[string]any {
	found := map[string]any{}
	for _, name := range usualHeaders.Counter {
		isNamed := slices.Contains(c.Counter, name) || slices.Contains(c.Remove, name)
		if v, there := headers[name]; there && !isNamed {
			found[name] = v
		}
	}
	return found
}
