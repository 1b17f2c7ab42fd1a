package doctor

import (
	"slices"

	"github.com/holdfast-mq/holdfast/topology"
)

// holdfast serve can drain a queue of failed messages: it moves them into the failure store. That such a queue is empty
// does not mean that nothing has failed. So the store flags the queue on the broker, and this file reads those flags.

// isDrainedByStore reports whether a failure store has flagged the queue as one whose messages it takes. On RabbitMQ,
// the flag is an exchange that is named after the queue.
func (v *vhost) isDrainedByStore(queue string) bool {
	return v.index.Exchange(topology.DrainMark(queue).Name) != nil
}

// drainedQueues returns the queues that a failure store has flagged, on RabbitMQ or on the other broker in the facts.
func (f *Facts) drainedQueues() (queues []string) {
	if f.Broker != nil {
		queues = slices.Clone(f.Broker.Drained)
	}
	if f.RabbitMQ == nil {
		return queues
	}
	for _, v := range f.vhosts() {
		for i := range v.queues {
			if name := v.queues[i].Name; v.isDrainedByStore(name) {
				queues = append(queues, name)
			}
		}
	}
	return queues
}

// queuesInUnreadStore returns the flagged queues whose messages go to a failure store that the doctor has not read.
func (f *Facts) queuesInUnreadStore() []string {
	return slices.DeleteFunc(f.drainedQueues(), f.Failures.drainsOrOnceDrained)
}
