package rabbitmq

import "math"

// crashCount is how many deliveries of the message ended without a settlement,
// and whether the last of them is known from this delivery alone.
//
// A quorum queue counts. The counter is trusted only on a redelivery, since a first delivery shows whatever a client
// sent. It is not trusted on a message that the broker dead-lettered here, which carries the counter of its previous
// queue. Our own copies carry only this queue's counter. On other queues, and on those whose type we may not ask for, all
// counters are somebody else's.
//
// free says that the broker counts plain requeues separately. Then the delivery count cannot exceed the acquired count.
func crashCount(l *rawMessage, source queueType, free bool) (n int, unstamped bool) {
	if l.capture != nil {
		n = l.capture.Crashes
	}
	if !l.msg.Redelivered {
		return n, false
	}
	if source == queueQuorum {
		delivered, counted := readCounter(l.msg.Headers[headerDeliveryCount])
		taken, acquired := readCounter(l.msg.Headers[headerAcquiredCount])
		if free && acquired && delivered > taken {
			delivered = 0 // the broker has counted none yet, and leaves what came with the message
		}
		_, moved := l.msg.Headers[headerDeath]
		if (counted || acquired) && (l.viaOwnExchange || !moved) {
			return saturatingAdd(n, delivered), false
		}
	}
	return saturatingAdd(n, 1), true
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
