package rabbitmq

// A service without Holdfast may retry through a delay queue: its source dead-letters a rejected message there, and a
// TTL sends it back. RabbitMQ never ends that loop. This section finds the looping messages.

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

const (
	// loopRejections is how many rounds through a delay queue suggest that there will be no last one.
	loopRejections = 3

	// returnWait is how long a message may be with its consumer before it is back in the delay queue.
	returnWait = 30 * time.Second
	returnPoll = 150 * time.Millisecond
)

// findDelayed searches the source's delay queues. A looping message may be with its consumer just then, so it reads
// them repeatedly: for up to returnWait while an id with delayedPrefix that a person has named (s.picker.Wanted) is
// missing, or for the time s.Observe while it has found nothing. A search that nobody has asked for (s.Unasked) does
// not wait for the latter.
func (s *suspectSearch) findDelayed(ctx context.Context) error {
	if wanted := s.picker.Wanted; len(wanted) > 0 && !slices.ContainsFunc(wanted, mayBeDelayed) {
		return nil
	}
	delays := s.delayQueues(ctx)
	for began := time.Now(); len(delays) > 0; {
		for _, queue := range delays {
			if s.picker.Done() {
				return nil
			}
			if err := s.readDelayQueue(ctx, queue); err != nil {
				return err
			}
		}
		awaitsNamedID := s.wantsDelayed() && time.Since(began) < returnWait
		awaitsAny := len(s.found.Messages) == 0 && !s.Unasked && time.Since(began) < s.Observe
		readAgain := awaitsNamedID || awaitsAny
		if !readAgain || !wait.Sleep(ctx, returnPoll) {
			break
		}
	}
	if len(s.found.Messages) > 0 && s.IsEmpty() { // IsEmpty: no person has selected these messages
		s.found.Evidence = append(s.found.Evidence, fmt.Sprintf("its consumers have rejected %s, which %s sends back after a delay",
			textfmt.Count(len(s.found.Messages), "message"), s.found.Messages[0].Queue))
		s.doubt("RabbitMQ sets no limit to these rounds. A service that counts them itself, or waits for the end of an outage, looks the same")
	}
	return nil
}

var requeuedIDPattern = regexp.MustCompile(`^[0-9a-f]{12}$`)

// mayBeDelayed reports whether id may belong to a message in a delay queue: it does not have the form that [suspectID]
// gives to those in the source.
func mayBeDelayed(id string) bool { return !requeuedIDPattern.MatchString(id) }

// wantsDelayed reports whether the id of a suspect in a delay queue was named, and is not found yet.
func (s *suspectSearch) wantsDelayed() bool {
	return slices.ContainsFunc(s.picker.Wanted, func(id string) bool { return !isRequeuedID(id) })
}

// delayQueues returns the source's delay queues that may be read, and none without the management API. It leaves out a
// queue with consumers, which is another service's.
func (s *suspectSearch) delayQueues(ctx context.Context) []string {
	if s.rules.Loops == nil {
		return nil
	}
	return slices.DeleteFunc(s.rules.Loops.DelayQueues(ctx), func(queue string) bool {
		depth, _ := s.broker.Depth(ctx, queue) // browsing will report an error that lasts
		return depth.Consumers > 0 || !s.mayRead(ctx, queue)
	})
}

// readDelayQueue records the messages in queue that the source's consumers have rejected.
func (s *suspectSearch) readDelayQueue(ctx context.Context, queue string) error {
	return s.browse(ctx, queue, func(m *broker.Stored) bool {
		n, _ := readCounter(lastRejection(m, s.Queue)["count"])
		if n == 0 {
			return true
		}
		loops := n >= loopRejections
		delayed := *m
		delayed.Position = queues.NoPosition
		return s.add(&delayed, queues.Suspect{Why: "it was rejected " + textfmt.Count(n, "time"), Likely: loops, Chosen: loops})
	})
}

// lastRejection returns the x-death entry of source, if that is the last queue that has given m up for a reason other
// than expiry. Otherwise it returns nil: several sources may share a delay queue.
func lastRejection(m *broker.Stored, source string) amqp.Table {
	deaths, _ := m.Message.Headers[headerDeath].([]any)
	for _, entry := range deaths {
		death, _ := entry.(amqp.Table)
		switch {
		case headerText(death[deathReason]) == "expired":
		case headerText(death[deathQueue]) == source:
			return death
		default:
			return nil
		}
	}
	return nil
}
