package sidecar

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"strconv"
	"sync"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
)

// A request that a [Program] answers must not run twice (see program_request.go), but RabbitMQ delivers it again after
// a crash or a lost connection. If this process has answered the first delivery, the second counts as done. Any other
// request that may have begun is parked: it goes to the queue for failed messages, where a person decides about it.

// rememberedRequests is the least number of recent requests that a queue remembers. The redelivery of a forgotten one
// is parked.
const rememberedRequests = 4096

var errMayHaveBegun = errors.New("the request may have run already, before a crash, a stop or a lost connection: replay it only if it had no effect")

// mayHaveBegun reports whether an earlier delivery of m may have reached a handler, and was never settled. A request
// that a person has replayed starts without a count of crashes or deliveries, and so can run.
func mayHaveBegun(m *holdfast.Message) bool {
	switch {
	case !m.Redelivered:
		return false
	case isPositive(m.Headers[broker.HeaderCrashes]), isPositive(m.Headers["x-delivery-count"]):
		return true
	}
	// Both counts are zero or missing. That clears the message only if somebody was counting. Holdfast counts on a
	// message that it has republished, which has its version header. A quorum queue counts if it sets x-acquired-count.
	isCounted := m.Headers[broker.HeaderVersion] != nil || m.Headers["x-acquired-count"] != nil
	return !isCounted
}

func isPositive(header any) bool {
	n, _ := strconv.Atoi(fmt.Sprint(header)) // a missing header, or one that is no number, gives 0
	return n > 0
}

// begunRequest is a request that this process has given to its handler.
type begunRequest struct {
	ended    chan struct{} // closed when its call has ended
	answered bool          // its caller has got the last reply; final once ended is closed
}

type requestKey [sha256.Size]byte

// keyOfRequest is the same for each delivery of a request. It includes the replay's id, so that a request that a person
// has replayed counts as a new one.
func keyOfRequest(m *holdfast.Message) requestKey {
	return sha256.Sum256(fmt.Appendf(nil, "%q %q %q %v %x", m.ReplyTo, m.CorrelationID, m.ID, m.Headers[broker.HeaderReplayID], sha256.Sum256(m.Body)))
}

// begunRequests remembers the recent requests of a queue, to recognize those that come back after a lost connection.
// When newer is full, it replaces older, which bounds the memory.
type begunRequests struct {
	mu           sync.Mutex
	newer, older map[requestKey]*begunRequest
}

func (b *begunRequests) add(m *holdfast.Message) *begunRequest {
	request := &begunRequest{ended: make(chan struct{})}
	if m.CorrelationID == "" { // a redelivery would look like a new request with the same content, so do not remember it
		return request
	}
	key := keyOfRequest(m)
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.newer == nil || len(b.newer) >= rememberedRequests {
		b.older = b.newer
		b.newer = map[requestKey]*begunRequest{}
	}
	b.newer[key] = request
	return request
}

// find returns nil unless m is the redelivery of a known request.
func (b *begunRequests) find(m *holdfast.Message) *begunRequest {
	if m.ReplyTo == "" || !mayHaveBegun(m) {
		return nil
	}
	key := keyOfRequest(m)
	b.mu.Lock()
	defer b.mu.Unlock()
	if request := b.newer[key]; request != nil {
		return request
	}
	return b.older[key]
}

// awaitOutcome waits for the first call of a request to end, and returns the handler's error for its redelivery. The
// redelivery gets no reply of its own, because that could overtake the reply of the first call.
func (r *begunRequest) awaitOutcome(cancelled <-chan struct{}) error {
	select {
	case <-r.ended:
		if r.answered {
			return nil
		}
	case <-cancelled:
	}
	return park.outcome(errMayHaveBegun, noWait)
}
