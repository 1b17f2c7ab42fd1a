package app

import (
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/topology"
)

const retryWords = `retry|retries|backoff|redeliver|requeue`

var (
	retryQueueName = regexp.MustCompile(`(?i)` + retryWords)
	retrySuffix    = regexp.MustCompile(`(?i)[._-](` + retryWords + `)([._-]?\d+[a-z]*)?$`) // such as .retry or -retry-30s
)

// delayQueue is a queue whose messages expire into a service's work queue. Other libraries and plain clients use such
// queues to delay retries, and producers use them to schedule messages. Holdfast's own delay queues are not meant.
type delayQueue struct {
	source            string        // the work queue into which the messages expire; empty if they may go to several
	ttl               time.Duration // 0 if each message has its own
	isNamedForRetries bool
	getsDeadLetters   bool // source dead-letters into it
}

// hasRetries reports whether the messages are known to be retries. Otherwise a producer may have scheduled them.
func (d delayQueue) hasRetries() bool { return d.isNamedForRetries || d.getsDeadLetters }

// addTo adds what d knows to the catalog's entry for the queue. The zero delayQueue adds nothing.
func (d delayQueue) addTo(q *queues.FailureQueue) {
	if !d.hasRetries() {
		q.DelaysFor = d.source
		return
	}
	q.Role = queues.RoleRetry
	q.Sources = []string{d.source}
	q.RetryDelay = d.ttl
}

// findDelayQueues returns the delay queues of one virtual host, by name.
func findDelayQueues(facts *doctor.Facts, vhost string) map[string]delayQueue {
	listed := queuesOf(facts, vhost)
	targets := map[string][]string{} // where each queue's dead letters go
	for name := range listed {
		for _, from := range facts.DeadLetterSources(vhost, name) {
			targets[from] = append(targets[from], name)
		}
	}
	hasService := func(name string) bool { return listed[name] != nil && isMeantToBeConsumed(facts, listed[name]) }
	found := map[string]delayQueue{}
	for name, q := range listed {
		expiresInto := targets[name]
		if len(expiresInto) == 0 {
			// A work queue that was declared anew has lost its bindings, so its retries cannot return. They should
			// still count for it, so go by the name: orders.retry belongs to orders.
			expiresInto = []string{retrySuffix.ReplaceAllString(name, "")}
		}
		// RoleWaiting is the doctor's term for a queue whose messages expire into another.
		if facts.RoleOf(q) != doctor.RoleWaiting || !slices.ContainsFunc(expiresInto, hasService) {
			continue
		}
		if len(expiresInto) > 1 { // a delay queue, but of no single work queue
			found[name] = delayQueue{}
			continue
		}
		source := expiresInto[0]
		nameWithoutSource := strings.Replace(name, source, "", 1) // the source's own name may have a word such as retry
		milliseconds, _ := q.InForce().Number(topology.ArgMessageTTL)
		found[name] = delayQueue{
			source:            source,
			ttl:               time.Duration(milliseconds) * time.Millisecond,
			isNamedForRetries: retryQueueName.MatchString(nameWithoutSource),
			getsDeadLetters:   slices.Contains(facts.DeadLetterSources(vhost, name), source),
		}
	}
	return found
}
