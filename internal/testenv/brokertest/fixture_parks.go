package brokertest

import "sync"

// parkCounter counts the messages that a case has parked (copied to the queue where failed messages wait for a person),
// and those that it has moved out again. After a move, the broker's depth of that queue may still include the message
// that has left. The depth alone then cannot tell whether the next one has arrived.
type parkCounter struct {
	mu        sync.Mutex
	consumers []runner
	settled   int // parked by the case itself, without a consumer
	moved     int
}

func (c *parkCounter) addConsumer(r runner) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.consumers = append(c.consumers, r)
}

func (c *parkCounter) addSettled() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.settled++
}

func (c *parkCounter) addMoved() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.moved++
}

// confirms reports whether a depth of n can be believed, because n messages are known to be parked. Before the first
// move it always can: a case without moves may lose an ack on purpose, and then no consumer counts the copy.
func (c *parkCounter) confirms(n int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	parked := c.settled
	for _, r := range c.consumers {
		parked += int(r.Books().Parked)
	}
	return c.moved == 0 || parked-c.moved >= n
}
