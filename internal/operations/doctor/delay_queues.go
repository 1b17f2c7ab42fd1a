package doctor

import (
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/driver/management"
	"github.com/holdfast-mq/holdfast/topology"
)

const retryWords = `retry|retries|backoff|redeliver|requeue`

var (
	retryQueueName = regexp.MustCompile(`(?i)` + retryWords)
	retrySuffix    = regexp.MustCompile(`(?i)[._-](` + retryWords + `)([._-]?\d+[a-z]*)?$`) // such as .retry or -retry-30s
)

// DelayQueue is a queue whose messages expire into a service's work queue. Other libraries and plain clients use such
// queues to delay retries, and producers use them to schedule messages. Holdfast's own delay queues are not meant.
type DelayQueue struct {
	Source            string        // the work queue into which the messages expire; empty if they may go to several
	TTL               time.Duration // 0 if each message has its own
	isNamedForRetries bool
	getsDeadLetters   bool // Source dead-letters into it
}

// HasRetries reports whether the messages are known to be retries. Otherwise a producer may have scheduled them.
func (d DelayQueue) HasRetries() bool { return d.isNamedForRetries || d.getsDeadLetters }

// DelayQueues returns the delay queues of one virtual host, by name.
func (f *Facts) DelayQueues(vhost string) map[string]DelayQueue {
	if f == nil {
		return nil
	}
	listed := QueuesIn(f.RabbitMQ, vhost)
	targets := map[string][]string{} // where each queue's dead letters go
	for name := range listed {
		for _, from := range f.DeadLetterSources(vhost, name) {
			targets[from] = append(targets[from], name)
		}
	}
	hasService := func(name string) bool { return listed[name] != nil && f.IsMeantToBeConsumed(listed[name]) }
	found := map[string]DelayQueue{}
	for name, q := range listed {
		expiresInto := targets[name]
		if len(expiresInto) == 0 {
			// A work queue that was declared anew has lost its bindings, so its retries cannot return. They should
			// still count for it, so go by the name: orders.retry belongs to orders.
			expiresInto = []string{retrySuffix.ReplaceAllString(name, "")}
		}
		// RoleWaiting is a queue whose messages expire into another.
		if f.RoleOf(q) != RoleWaiting || !slices.ContainsFunc(expiresInto, hasService) {
			continue
		}
		if len(expiresInto) > 1 { // a delay queue, but of no single work queue
			found[name] = DelayQueue{}
			continue
		}
		source := expiresInto[0]
		nameWithoutSource := strings.Replace(name, source, "", 1) // the source's own name may have a word such as retry
		milliseconds, _ := q.InForce().Number(topology.ArgMessageTTL)
		found[name] = DelayQueue{
			Source:            source,
			TTL:               time.Duration(milliseconds) * time.Millisecond,
			isNamedForRetries: retryQueueName.MatchString(nameWithoutSource),
			getsDeadLetters:   slices.Contains(f.DeadLetterSources(vhost, name), source),
		}
	}
	return found
}

// ReturnsTo returns the work queue to which the messages of one of Holdfast's delay or hold queues return, or "". It
// goes by their names, which are NAMESPACE.retry.DELAY.QUEUE, perhaps with -keyed after the delay, and QUEUE.hold.
func (f *Facts) ReturnsTo(q *management.Queue) string {
	switch f.RoleOf(q) {
	case RoleHold:
		return strings.TrimSuffix(q.Name, topology.Hold(""))
	case RoleRung:
		_, delayAndSource, _ := strings.Cut(q.Name, ".retry.")
		_, source, _ := strings.Cut(delayAndSource, ".")
		return source
	default:
		return ""
	}
}
