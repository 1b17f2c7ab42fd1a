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

// rememberedRequests is how many of the latest requests a queue knows at least. It parks the redelivery of an older one.
const rememberedRequests = 4096

var errMayHaveBegun = errors.New("the request may have run already, before a crash, a stop or a lost connection: replay it only if it had no effect")

// mayHaveBegun reports whether an earlier delivery from RabbitMQ has ended without a settlement. A replay starts without counts.
func mayHaveBegun(m *holdfast.Message) bool {
	switch {
	case !m.Redelivered:
		return false
	case isPositive(m.Headers[broker.HeaderCrashes]), isPositive(m.Headers["x-delivery-count"]):
		return true
	}
	isCounted := m.Headers[broker.HeaderVersion] != nil || m.Headers["x-acquired-count"] != nil // by our copy, or by a quorum queue
	return !isCounted
}

func isPositive(header any) bool {
	n, _ := strconv.Atoi(fmt.Sprint(header))
	return n > 0
}

// begunRequest is a request that this process has given to its handler.
type begunRequest struct {
	ended    chan struct{}
	answered bool // set before ended is closed
}

type requestKey [sha256.Size]byte

func keyOfRequest(m *holdfast.Message) requestKey {
	return sha256.Sum256(fmt.Appendf(nil, "%q %q %q %v %x", m.ReplyTo, m.CorrelationID, m.ID, m.Headers[broker.HeaderReplayID], sha256.Sum256(m.Body)))
}

// begunRequests recognizes the requests that come back after a lost connection.
type begunRequests struct {
	mu           sync.Mutex
	newer, older map[requestKey]*begunRequest
}

func (b *begunRequests) add(m *holdfast.Message) *begunRequest {
	request := &begunRequest{ended: make(chan struct{})}
	if m.CorrelationID == "" { // an equal request may be another one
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

// awaitOutcome returns the handler's error for a redelivery. That gets no reply, which could overtake the first call's.
func (r *begunRequest) awaitOutcome(cancelled <-chan struct{}) error {
	select {
	case <-r.ended:
		if r.answered {
			return nil
		}
	case <-cancelled:
	}
	return park.outcome(errMayHaveBegun, 0)
}
