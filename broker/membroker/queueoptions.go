package membroker

import "time"

// QueueOption gives a queue a rule of its own, as an owner's arguments do on a
// server.
type QueueOption func(*queue)

// Transient is a queue that may be gone when a hold ends, so that its sessions
// declare none.
func Transient(q *queue) { q.transient = true }

// SingleActive is a queue that serves one consumer at a time. The next one gets
// its turn when that one pauses or ends.
func SingleActive(q *queue) { q.singleActive = true }

// WithNativeLimit is a queue that drops a message once n deliveries of it ended
// and were counted.
func WithNativeLimit(n int) QueueOption {
	return func(q *queue) { q.nativeLimit = n }
}

// WithConsumerTimeout is a queue that takes a delivery back when it is not
// settled within d. The session ends with [broker.ErrOverdue].
func WithConsumerTimeout(d time.Duration) QueueOption {
	return func(q *queue) { q.consumerTimeout = d }
}

func (q *queue) applyOptions(opts []QueueOption) {
	for _, o := range opts {
		o(q)
	}
}
