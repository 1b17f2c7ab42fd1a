package rabbitmq

// A message that crashes its consumer comes back unacknowledged, again and again. Holdfast counts those deliveries as
// crashes, so that it can take the message out of the queue. A copy carries the count so far in its failure headers,
// and the broker's own counter adds the crashes since then.

import "math"

// crashCount returns how many deliveries of the message ended without a settlement. notRecorded means that only the
// redelivered flag shows the last of them, so the next delivery would forget it unless a copy records it.
//
// Only a quorum queue counts deliveries. Its counter is trusted only on a redelivery, since a first delivery shows
// whatever a client sent. It is not trusted on a message that the broker dead-lettered here from another client's
// queue, which carries that queue's counter. On other queues, and on those of unknown type, all counters are somebody
// else's.
//
// nackIsFree says that the broker counts plain requeues only in x-acquired-count. Then a real x-delivery-count cannot
// exceed that.
func crashCount(raw *rawMessage, source queueType, nackIsFree bool) (crashes int, notRecorded bool) {
	if raw.capture != nil { // it has failure headers
		crashes = raw.capture.Crashes
	}
	if !raw.msg.Redelivered {
		return crashes, false
	}
	if source == queueQuorum {
		delivered, hasDelivered := readCounter(raw.msg.Headers[headerDeliveryCount])
		acquired, hasAcquired := readCounter(raw.msg.Headers[headerAcquiredCount])
		if nackIsFree && hasAcquired && delivered > acquired {
			delivered = 0 // this count came with the message: the broker has not overwritten it yet
		}
		_, deadLettered := raw.msg.Headers[headerDeath]
		hasCounter := hasDelivered || hasAcquired
		countedHere := raw.viaOwnExchange || !deadLettered // Holdfast's copies carry no counter of an earlier queue
		if hasCounter && countedHere {
			return saturatingAdd(crashes, delivered), false
		}
	}
	return saturatingAdd(crashes, 1), true
}

// saturatingAdd does not overflow, whatever a counter says.
func saturatingAdd(a, b int) int { return min(a+b, math.MaxInt32) }

// readCounter reads a counter that the broker wrote. A value that is negative or not an integer was
// written by somebody else.
func readCounter(v any) (int, bool) {
	var n int64
	switch v := v.(type) {
	case int64:
		n = v
	case int32:
		n = int64(v)
	case int16:
		n = int64(v)
	case int8:
		n = int64(v)
	case byte:
		n = int64(v)
	case uint16:
		n = int64(v)
	case uint32:
		n = int64(v)
	default:
		return 0, false
	}
	if n < 0 {
		return 0, false
	}
	return int(min(n, math.MaxInt32)), true
}
