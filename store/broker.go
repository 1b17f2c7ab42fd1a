package store

// The relays of an outbox share its rows. If one of them published to another broker, as from a laptop with the
// production database, its share would never reach the real consumers, and still count as published. So each
// destination belongs to one broker, its owner, and each relay says which broker it uses.

import (
	"slices"
	"strconv"
)

// Broker identifies where a relay publishes. It has no host, because one broker can have many names.
type Broker struct {
	Kind        string `json:"kind"`                   // such as "RabbitMQ"
	VirtualHost string `json:"virtual_host,omitempty"` // empty if the kind has none
}

// String names the broker for people.
func (b Broker) String() string {
	if b.VirtualHost == "" {
		return b.Kind
	}
	return b.Kind + " (virtual host " + strconv.Quote(b.VirtualHost) + ")"
}

// The states of a destination whose rows no running relay may take: see [Waiting].
const (
	// WaitingElsewhere: the destination belongs to a broker that none of them uses.
	WaitingElsewhere = "elsewhere"

	// WaitingDisputed: it belongs to no broker yet, and they use different ones.
	WaitingDisputed = "disputed"
)

// ownerProblem returns [WaitingElsewhere], [WaitingDisputed] or "".
func (s Standing) ownerProblem(destination string) string {
	running := s.Running()
	if owner, owned := s.Owners[destination]; owned {
		if len(running) > 0 && !slices.ContainsFunc(running, func(r Relay) bool { return r.Broker == owner }) {
			return WaitingElsewhere
		}
		return ""
	}
	if slices.ContainsFunc(running, func(r Relay) bool { return r.Broker != running[0].Broker }) {
		return WaitingDisputed
	}
	return ""
}
