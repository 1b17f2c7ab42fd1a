package console

import (
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/operations/returning"
)

// The store has no message that is held or retrying. So a search for a certain message also reads the hold and delay
// queues, or the message would seem not to exist.

// searchReturning searches the held and retrying messages of the user's queues. It returns nil unless f looks for a
// certain message, for example by an id or a word. It also returns nil in the command holdfast console, whose lists say
// that they have only read its temporary copy.
func (rc *requestContext) searchReturning(f failures.Filter, policy *failures.Policy) *returning.Matches {
	if !returning.Wanted(f) || rc.isTemporary() {
		return nil
	}
	if len(rc.Brokers) == 0 {
		return returning.Unsearched("this console has no broker")
	}
	found := returning.Search(rc.ctx, f, policy, rc.returningSources())
	if found.Searched > 0 {
		rc.changeToken = "" // turns off the page's updates, each of which would read those queues again
	}
	return found
}

// returningSources returns the user's source queues, whose hold and delay queues are to be searched. Bodies are
// searched only in the queues that the user operates.
func (rc *requestContext) returningSources() (all []returning.Source) {
	for _, b := range rc.Brokers {
		queueNames := b.listedQueueNames()
		messageCounts := b.listedMessageCounts()
		for _, queue := range b.sources() {
			if rc.scopedStore.HasSource(failures.Source{Broker: b.Name, Queue: queue}) {
				all = append(all, returning.Source{
					Broker: b.Name, Queue: queue, Team: rc.teamOf(b.Name, queue), Names: rc.queueSpellings(), Driver: b.Driver,
					Listed: queueNames, Counted: messageCounts, Bodies: rc.canOperate(b.Name, queue),
				})
			}
		}
	}
	return all
}

// hasMatchOnBroker reports whether a search that has found one stored message has a match on a broker, too.
func (rc *requestContext) hasMatchOnBroker(f failures.Filter) bool {
	status, err := rc.scopedStore.BriefStatus(rc.ctx)
	if err != nil {
		return true // leads to the list of matches, which reports the error
	}
	found := rc.searchReturning(f, &status.Policy)
	return found != nil && found.Count > 0
}
