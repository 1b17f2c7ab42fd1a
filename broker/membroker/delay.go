package membroker

// A failed message waits for its next attempt as a copy in a wait queue: a delay queue for a retry, or a hold queue. A
// timer then returns the copy to its source, the queue from which it was consumed. With [WithAttempts], a retry needs
// no copy.

import (
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

// startWait lets e return to its source when its wait is over.
func (s *server) startWait(waitQueue *queue, e *entry) {
	time.AfterFunc(e.wait, func() {
		s.lock()
		defer s.unlock()
		s.onWaitExpired(waitQueue, e)
	})
}

func (s *server) onWaitExpired(waitQueue *queue, e *entry) {
	if s.queues[waitQueue.name] != waitQueue {
		return // the wait queue was deleted, and the message with it
	}
	if _, out := waitQueue.unacked[e]; out {
		e.waitExpired = true // an operator's scan has taken e, and calls onWaitExpired again when it puts e back
		return
	}
	if waitQueue.remove(e) {
		s.returnToSource(waitQueue, e)
	}
}

// returnToSource moves a message that has waited to its source, or to [Unrouted] if the source is gone.
func (s *server) returnToSource(waitQueue *queue, e *entry) {
	c := e.clone()
	c.exchange = "holdfast.return" // the route by which it would return on RabbitMQ
	c.key = e.returnTo
	c.returnTo = ""
	source := s.queues[e.returnTo]
	if source == nil {
		s.push(s.declare(Unrouted), c)
		return
	}
	if waitQueue.name == HoldQueue(e.returnTo) {
		s.notifyReturned(source, c)
	}
	s.push(source, c)
}

// notifyReturned notifies one session of the source that a held message is back. With a real broker, that is the
// consumer that has returned or received the message.
func (s *server) notifyReturned(source *queue, c *entry) {
	sessions := s.sessionsOf(func(o *session) bool { return o.queue == source })
	if len(sessions) > 0 {
		id, _ := c.message.Headers[broker.HeaderID].(string)
		sessions[0].notify(broker.NoticeReturned, id)
	}
}
