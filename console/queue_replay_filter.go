package console

import (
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

// copiedPlaces returns the queues that have only the dead letters of s, whichever source those name.
func (rc *requestContext) copiedPlaces(s *queuestate.Status) []string {
	if rc.Mirror == nil {
		return nil
	}
	return s.DeadLetterQueues
}

// failedFilter selects the failed messages of a queue, as its Replay takes them.
func (rc *requestContext) failedFilter(s *queuestate.Status, status *failures.Status) failures.Filter {
	if places := rc.copiedPlaces(s); len(places) > 0 {
		return queueOrPlaces(s.Queue, places).And("broker", s.Broker)
	}
	if own := ownPlacesWithoutOrigin(status, s.Broker, s.Queue); len(own) > 0 {
		// It names the queue twice, because a plan believes an unproven origin only if a part names only queues.
		return queueOrPlaces(s.Queue, own).And("queue", s.Queue).And("queue", "").And("broker", s.Broker)
	}
	return filterOfQueue(s.Source)
}

func queueOrPlaces(queue string, places []string) failures.Filter {
	parts := []string{filter.Part("queue", queue)}
	for _, place := range places {
		parts = append(parts, filter.Part("place", place))
	}
	return failures.Filter("(" + strings.Join(parts, " OR ") + ")")
}

// ownPlacesWithoutOrigin returns the queue's own dead-letter queues from which letters wait that name no queue.
func ownPlacesWithoutOrigin(status *failures.Status, brokerName, queue string) (own []string) {
	sources := map[string][]string{}
	for _, b := range status.Backlogs {
		if b.Broker == brokerName && b.Queue != "" {
			sources[b.Place] = append(sources[b.Place], b.Queue)
		}
	}
	for _, b := range status.Backlogs {
		place := queues.FailureQueue{Name: b.Place, Role: queues.RoleDead, Sources: sources[b.Place]}
		if b.Broker == brokerName && b.Queue == "" && place.IsOwnOf(queue) {
			own = append(own, b.Place)
		}
	}
	return own
}
