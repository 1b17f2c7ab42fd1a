package triage

import (
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/queues"
)

// provenance is a message's origin, and how far it can be trusted.
type provenance struct {
	broker.Origin // Queue is empty if it is not known

	known       bool // otherwise Exchange and Key only say how the message came to the queue that it is in
	fromLibrary bool // all of it comes from the headers of a library, and nothing from the driver

	routeTrust routeTrust
	queueTrust queueTrust
}

// routeTrust is about the Exchange and the Key of an origin.
type routeTrust uint8

const (
	routeRecorded routeTrust = iota // by Holdfast or the broker
	routeClaimed                    // a producer may have chosen them
	routeUnknown                    // and they may not lead to the queue
)

// queueTrust is about its Queue.
type queueTrust uint8

const (
	queueConfirmed  queueTrust = iota
	queueClaimed               // a producer may have chosen it
	queueMayBeDelay            // the message has expired there, and perhaps nobody consumes it
)

func (p provenance) routeUntrusted() bool { return p.routeTrust != routeRecorded }

func (p provenance) queueUnconfirmed() bool { return p.queueTrust != queueConfirmed }

// unconfirmedReason says why a person must confirm the queue.
func (p provenance) unconfirmedReason() string {
	if p.queueTrust == queueMayBeDelay {
		return queues.UnknownQueue.Refusef("it expired in %q, which may be a delay queue: name that queue if a service consumes it", p.Queue)
	}
	return queues.UnprovenOrigin.Refusef("its producer may have chosen the queue that it shows, %q: name that queue to confirm it", p.Queue)
}

// isDirect reports whether the message was published straight to its queue.
func (p provenance) isDirect() bool { return p.known && p.Exchange == "" && p.Key == p.Queue }
