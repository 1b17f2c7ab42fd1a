package triage

import (
	"maps"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/message/expiry"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
)

// An import publishes a message anew, so the broker's own record of its dead-lettering is lost, and Holdfast's failure
// headers must carry its origin and its error. Drivers trust those headers in a parked queue. So an import must not
// turn an origin that a producer has forged into a trusted one. In this file, e is the line of the export, whose origin
// was judged at the time of the export, and m is the message that will be published.

// preserveOrigin rewrites the failure headers of m if they name another origin than e. Without a confirmed origin, the
// message counts as coming from the queue in which it was found. to is the import's destination.
func preserveOrigin(e Entry, m *broker.Message, to string) {
	// Importing a message into the queue that it names confirms that queue. Any other destination confirms nothing.
	if to != e.OriginQueue {
		switch {
		case e.QueueHearsay: // its producer may have chosen the queue that it names
			m.Origin = broker.Origin{Queue: e.Queue}
			// A library's headers still name a queue, and might pass for confirmed without the broker's record.
			m.Headers[broker.HeaderUnconfirmed] = true
		case !e.OriginKnown:
			m.Origin.Queue = e.Queue
		}
	}
	wasParkedWithUnreadableHeaders := e.DeadLettered == "" && e.CaptureError != ""
	if to == e.Queue && wasParkedWithUnreadableHeaders {
		return // it goes back as it was, because a later version of Holdfast may be able to read its headers
	}
	if e.QueueHearsay && to == e.Queue && libraryGaveUpOnReplay(&broker.Stored{Queue: to, Message: m}) {
		// A library such as Spring has recorded only Holdfast's replay exchange as the origin. Holdfast's headers for
		// the queue and the first exchange have the real one, so those two stay. The other failure headers go, and
		// without them a driver does not trust the two.
		maps.DeleteFunc(m.Headers, func(name string, _ any) bool {
			return broker.CaptureField(name) && name != broker.HeaderQueue && name != broker.HeaderExchange
		})
		return
	}
	capture, _ := readCapture(m)
	if capture != nil && capture.Origin == m.Origin {
		return // the failure headers are right
	}
	// Replace the failure headers. Invalid ones (capture is nil) are removed too, because publishing could make them
	// valid. SQS, for example, gets a binary value as base64, which may read as a number.
	maps.DeleteFunc(m.Headers, func(name string, _ any) bool { return broker.CaptureField(name) })
	if capture != nil { // keep what went wrong, with the corrected origin, and without the counts of attempts
		capture.History(m.Origin).Each(func(name string, v any) { m.Headers[name] = v })
	}
}

// libraryGaveUpOnReplay reports whether another library has given up on a replayed copy.
func libraryGaveUpOnReplay(m *broker.Stored) bool {
	claim := dlqformat.Origin(deadLetterOf(m))
	return claim.Moved && queueOfReplayExchange(m, claim) != ""
}

// preserveGroup keeps a dead letter without an error in its [Group]. That group comes from the broker's record, which
// the import loses. So it writes the same text into the failure headers, as their error.
func preserveGroup(e Entry, m *broker.Message) {
	capture, err := readCapture(m)
	if err != nil || capture == nil {
		return
	}
	hasError := capture.Error != "" || e.Error != ""
	if hasError || e.DeadLettered == "" {
		return
	}
	capture.Error = Failure(&broker.Stored{Message: m, Capture: capture, DeadLettered: e.DeadLettered})
	// That text names a queue. If it does not lead to the exported group (e.Group), try the other queues of the x-death
	// record, such as a delay queue.
	exportedGroup := []string{e.Group}
	for _, d := range e.Deaths {
		text := fingerprint.WithMessageType(fingerprint.NoError+e.DeadLettered+", from "+d.Queue, typeForGroup(m))
		if fingerprint.Selects(exportedGroup, text) && !fingerprint.Selects(exportedGroup, capture.Error) {
			capture.Error = text
		}
	}
	capture.Each(func(name string, v any) { m.Headers[name] = v })
}

// correctDelayQueueOrigin mends a line that an earlier release has exported. Those releases took the delay queue of a
// service's retry loop for the queue in which the message had failed: see origin_delay_queue.go.
func correctDelayQueueOrigin(e *Entry, m *broker.Message) {
	hasExpired := e.Reason == "" && e.DeadLettered == "expired" // and Holdfast has not parked it since
	if !hasExpired || e.QueueHearsay || !expiry.IsDelay(e.OriginQueue) {
		return
	}
	corrected := originOf(&broker.Stored{Queue: e.Queue, Message: m, DeadLettered: e.DeadLettered})
	if corrected.Queue != e.OriginQueue {
		m.Origin = corrected.Origin
		e.OriginQueue = corrected.Queue
		e.Exchange = corrected.Exchange
		e.Key = corrected.Key
		e.OriginKnown = corrected.Queue != ""
		e.OriginHearsay = true // the route now comes from x-death, which a producer can forge
		e.QueueHearsay = corrected.queueUnconfirmed()
	}
}
