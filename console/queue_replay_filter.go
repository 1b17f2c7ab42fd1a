package console

import (
	"net/url"
	"strings"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// The Replay button of a queue's page needs a filter for that queue's failed messages. Usually each message names the
// queue in which it has failed, and queue:NAME selects it. But some dead letters name no queue, or only a topic. Those
// are selected by place:NAME, the failure queue in which they were found.

func filterOfQueue(source incident.Source) failures.Filter {
	return failures.Filter("").And("queue", source.Queue).And("broker", source.Broker)
}

// copiedDeadLetterQueues returns the dead-letter queues of s if the store is a temporary copy, and nil otherwise. On a
// copy, their messages count for s, whichever queue they name.
func (rc *requestContext) copiedDeadLetterQueues(s *queuestate.Status) []string {
	if rc.Mirror == nil {
		return nil
	}
	return s.DeadLetterQueues
}

// failedFilter returns the filter for the failed messages of the queue s, as its Replay button takes them.
func (rc *requestContext) failedFilter(s *queuestate.Status) failures.Filter {
	if copied := rc.copiedDeadLetterQueues(s); len(copied) > 0 {
		f := filterOfQueueOrFailureQueues(s.Queue, copied).And("broker", s.Broker)
		for _, ambiguous := range s.Unnamed { // dead letters that name no queue, and may be another service's
			f = failures.Filter(filter.Append(string(f), "NOT ("+string(filterOfUnnamed(ambiguous))+")"))
		}
		return f
	}
	var ownFailureQueues []string
	// Adopted are stored dead letters that count for the queue, although they do not name it.
	for _, adopted := range s.FailedParts.Adopted {
		if adopted.Topic == "" { // they name no queue at all; the filter leaves out those that name a topic
			ownFailureQueues = append(ownFailureQueues, adopted.Place)
		}
	}
	if len(ownFailureQueues) > 0 {
		// A message's claim to have failed in a queue may lack proof. A replay believes it only if one part of its
		// filter names nothing but queues. The two calls of And("queue", ...) add such a part: "this queue, or none".
		return filterOfQueueOrFailureQueues(s.Queue, ownFailureQueues).And("queue", s.Queue).And("queue", "").And("broker", s.Broker)
	}
	return filterOfQueue(s.Source)
}

// filterOfUnnamed selects dead letters that name no queue, or only a topic, in one failure queue.
func filterOfUnnamed(unnamed queues.UnnamedLetters) failures.Filter {
	return failures.Filter("").And("place", unnamed.Place).And("queue", unnamed.Topic)
}

// DeadLettersLink leads to the list of some dead letters that the queue's Replay leaves out.
func (page queuePage) DeadLettersLink(letters queues.UnnamedLetters) string {
	return "messages?" + url.Values{"q": {string(filterOfUnnamed(letters).And("broker", page.Broker))}}.Encode()
}

func filterOfQueueOrFailureQueues(queue string, failureQueues []string) failures.Filter {
	parts := []string{filter.Part("queue", queue)}
	for _, name := range failureQueues {
		parts = append(parts, filter.Part("place", name))
	}
	return failures.Filter("(" + strings.Join(parts, " OR ") + ")")
}
