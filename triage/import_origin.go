package triage

import (
	"maps"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/message/expiry"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
)

// preserveOrigin corrects failure headers whose origin the driver did not trust. In a parked queue it would be
// trusted. Without a confirmed origin, the message comes from where it was found.
func preserveOrigin(e Entry, m *broker.Message, to string) {
	if to != e.OriginQueue { // an operator who imports it into the queue that it names has confirmed that queue
		switch {
		case e.QueueHearsay:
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
	if e.QueueHearsay && to == e.Queue && movedAfterReplay(&broker.Stored{Queue: to, Message: m}) {
		// The library's claim says nothing without these two fields. Alone, they are not failure headers that a
		// driver could trust.
		maps.DeleteFunc(m.Headers, func(name string, _ any) bool {
			return broker.CaptureField(name) && name != broker.HeaderQueue && name != broker.HeaderExchange
		})
		return
	}
	c, _ := readCapture(m)
	if c != nil && c.Origin == m.Origin {
		return
	}
	// Invalid failure headers are removed, too: a driver may write them in a form that is valid.
	maps.DeleteFunc(m.Headers, func(name string, _ any) bool { return broker.CaptureField(name) })
	if c != nil {
		c.History(m.Origin).Each(func(name string, v any) { m.Headers[name] = v })
	}
}

// movedAfterReplay reports whether another library has given up on a replayed copy.
func movedAfterReplay(m *broker.Stored) bool {
	claim := dlqformat.Origin(letterOf(m))
	return claim.Moved && replayedTo(m, claim) != ""
}

// preserveGroup records why the broker dead-lettered the message, if its failure headers have no error. Its
// group depends on that.
func preserveGroup(e Entry, m *broker.Message) {
	c, err := readCapture(m)
	if err != nil || c == nil {
		return
	}
	hasError := c.Error != "" || e.Error != ""
	if hasError || e.DeadLettered == "" {
		return
	}
	c.Error = Failure(&broker.Stored{Message: m, Capture: c, DeadLettered: e.DeadLettered})
	// The exported group may be named after another queue of the x-death record, such as a delay queue.
	exportedGroup := []string{e.Group}
	for _, d := range e.Deaths {
		text := fingerprint.WithMessageType(fingerprint.NoError+e.DeadLettered+", from "+d.Queue, typeForGroup(m))
		if fingerprint.Selects(exportedGroup, text) && !fingerprint.Selects(exportedGroup, c.Error) {
			c.Error = text
		}
	}
	c.Each(func(name string, v any) { m.Headers[name] = v })
}

// correctDelayQueueOrigin fixes exports of earlier releases, which name a delay queue as the origin.
func correctDelayQueueOrigin(e *Entry, m *broker.Message) {
	hasExpired := e.Reason == "" && e.DeadLettered == "expired" // and Holdfast has not parked it since
	if !hasExpired || e.QueueHearsay || !expiry.IsDelay(e.OriginQueue) {
		return
	}
	p := originOf(&broker.Stored{Queue: e.Queue, Message: m, DeadLettered: e.DeadLettered})
	if p.Queue != e.OriginQueue {
		m.Origin = p.Origin
		e.OriginQueue = p.Queue
		e.Exchange = p.Exchange
		e.Key = p.Key
		e.OriginKnown = p.Queue != ""
		e.OriginHearsay = true
		e.QueueHearsay = p.queueUnconfirmed()
	}
}
