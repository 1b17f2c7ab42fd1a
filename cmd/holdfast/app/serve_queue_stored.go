package app

import (
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// storedQueues is what serve's database knows about one broker's queues.
type storedQueues struct {
	failed     []string // the store has failed messages of them
	controlled []string // they are paused, or can be because their consumers report to serve now
	tracked    []string // the work queues that have a state from earlier polls
	reported   []string // their consumers have reported at some time

	expected                  []string // they would be missed if they vanished
	unwell                    []string // they may raise an alarm
	deadLetterQueuesWithState []string // dead-letter queues that have a state of their own
}

// storedOn picks the queues of one broker out of what the database knows.
func storedOn(brokerName string, directory queuestate.Directory, failed []incident.Source) (stored storedQueues) {
	for _, source := range failed {
		if source.Broker == brokerName {
			stored.failed = append(stored.failed, source.Queue)
		}
	}
	for source, entry := range directory.Queues {
		if source.Broker != brokerName {
			continue
		}
		if entry.KeepsDeadLetters {
			stored.deadLetterQueuesWithState = append(stored.deadLetterQueuesWithState, source.Queue)
			continue
		}
		stored.tracked = append(stored.tracked, source.Queue)
		if entry.Expected {
			stored.expected = append(stored.expected, source.Queue)
		}
		if entry.Unwell {
			stored.unwell = append(stored.unwell, source.Queue)
		}
		if entry.HasReported {
			stored.reported = append(stored.reported, source.Queue)
		}
		if entry.Replicas > 0 || entry.Paused() { // Replicas are the consumers' processes that report now
			stored.controlled = append(stored.controlled, source.Queue)
		}
	}
	return stored
}
