package console

import (
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/operations/returning"
)

// searchReturning searches the person's held and retrying messages. It returns nil if f does not ask for them. A temporary copy
// reports them as not read.
func (rc *requestContext) searchReturning(f failures.Filter, policy *failures.Policy) *returning.Matches {
	if !returning.Wanted(f) || rc.isTemporary() {
		return nil
	}
	if len(rc.Brokers) == 0 {
		return returning.Unsearched("this console has no broker")
	}
	found := returning.Search(rc.ctx, f, policy, rc.returningSources())
	if found.Searched > 0 {
		rc.changeToken = "" // each update would browse them again
	}
	return found
}

func (rc *requestContext) returningSources() (all []returning.Source) {
	for _, b := range rc.Brokers {
		listed := b.listedQueues()
		counted := b.countedByQueue()
		for _, queue := range b.sources() {
			if rc.scopedStore.HasSource(failures.Source{Broker: b.Name, Queue: queue}) {
				all = append(all, returning.Source{
					Broker: b.Name, Queue: queue, Team: rc.teamOf(b.Name, queue), Names: rc.queueNames(), Driver: b.Driver,
					Listed: listed, Counted: counted, Bodies: rc.canOperate(b.Name, queue),
				})
			}
		}
	}
	return all
}

// countedByQueue returns what RabbitMQ's management API has last said.
func (b *Broker) countedByQueue() map[string]int {
	if b.Look == nil {
		return nil
	}
	look := b.Look()
	if look.Facts == nil || look.Facts.RabbitMQ == nil {
		return nil
	}
	counted := map[string]int{}
	for i := range look.Facts.RabbitMQ.Queues {
		if q := &look.Facts.RabbitMQ.Queues[i]; q.VHost == look.VHost && q.Messages > 0 {
			counted[q.Name] = int(q.Messages)
		}
	}
	return counted
}

// alsoReturning reports whether a search that has found one stored message has a match on a broker, too.
func (rc *requestContext) alsoReturning(f failures.Filter) bool {
	status, err := rc.scopedStore.BriefStatus(rc.ctx)
	if err != nil {
		return true // the list reports it
	}
	found := rc.searchReturning(f, &status.Policy)
	return found != nil && found.Count > 0
}
