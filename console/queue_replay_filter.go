package console

import (
	"net/url"
	"strings"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/incident"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

func filterOfQueue(in incident.Source) failures.Filter {
	return failures.Filter("").And("queue", in.Queue).And("broker", in.Broker)
}

// copiedDeadLetterQueues returns the queues that have only the dead letters of s, whichever source those name.
func (rc *requestContext) copiedDeadLetterQueues(s *queuestate.Status) []string {
	if rc.Mirror == nil {
		return nil
	}
	return s.DeadLetterQueues
}

// failedFilter selects the failed messages of a queue, as its Replay takes them.
func (rc *requestContext) failedFilter(s *queuestate.Status) failures.Filter {
	if places := rc.copiedDeadLetterQueues(s); len(places) > 0 {
		f := queueOrPlaces(s.Queue, places).And("broker", s.Broker)
		for _, apart := range s.Unnamed {
			f = failures.Filter(filter.Append(string(f), "NOT ("+string(filterOfLetters(apart))+")"))
		}
		return f
	}
	var own []string
	for _, letters := range s.FailedParts.Adopted {
		if letters.Topic == "" {
			own = append(own, letters.Place)
		}
	}
	if len(own) > 0 {
		// It names the queue twice, because a plan believes an unproven origin only if a part names only queues.
		return queueOrPlaces(s.Queue, own).And("queue", s.Queue).And("queue", "").And("broker", s.Broker)
	}
	return filterOfQueue(s.Source)
}

func filterOfLetters(letters queues.UnnamedLetters) failures.Filter {
	return failures.Filter("").And("place", letters.Place).And("queue", letters.Topic)
}

// LettersLink leads to letters that the queue's Replay leaves out.
func (page queuePage) LettersLink(letters queues.UnnamedLetters) string {
	return "messages?" + url.Values{"q": {string(filterOfLetters(letters).And("broker", page.Broker))}}.Encode()
}

func queueOrPlaces(queue string, places []string) failures.Filter {
	parts := []string{filter.Part("queue", queue)}
	for _, place := range places {
		parts = append(parts, filter.Part("place", place))
	}
	return failures.Filter("(" + strings.Join(parts, " OR ") + ")")
}
