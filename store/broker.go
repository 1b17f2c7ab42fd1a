package store

// The relays of an outbox share its rows. If one of them published to another broker, as from a laptop with the
// production database, its share would never reach the real consumers, and still count as published. So each
// destination belongs to one broker, its owner, and each relay says which broker it uses.

import (
	"crypto/sha256"
	"encoding/hex"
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

// Relays of release 0.0.9 do not store their broker, but their ids end with short hashes of it. Such an id is a UUID of
// version 8, which leaves the content to the application.
const (
	uuidLength        = 36
	uuidVersionAt     = 14
	versionWithHashes = "8"

	hashDigits = 4
	hashesAt   = uuidLength - 2*hashDigits
)

// NewRelayID returns an id for a relay that publishes to b.
func (b Broker) NewRelayID() string {
	id := NewID()
	return id[:uuidVersionAt] + versionWithHashes + id[uuidVersionAt+1:hashesAt] + b.hashes()
}

func (b Broker) hashes() string {
	kind, virtualHost := sha256.Sum256([]byte(b.Kind)), sha256.Sum256([]byte(b.VirtualHost))
	return hex.EncodeToString(kind[:])[:hashDigits] + hex.EncodeToString(virtualHost[:])[:hashDigits]
}

// IgnoresOwners reports whether the relay is of release 0.0.9 or older, and so takes the rows of every destination.
func (r Relay) IgnoresOwners() bool { return r.Broker == Broker{} }

// MayUse reports whether the relay publishes to b, or is too old to say.
func (r Relay) MayUse(b Broker) bool {
	if !r.IgnoresOwners() {
		return r.Broker == b
	}
	hasHashes := len(r.ID) == uuidLength && r.ID[uuidVersionAt:uuidVersionAt+1] == versionWithHashes
	return !hasHashes || r.ID[hashesAt:] == b.hashes()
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
		if len(running) > 0 && !slices.ContainsFunc(running, func(r Relay) bool { return r.MayUse(owner) }) {
			return WaitingElsewhere
		}
		return ""
	}
	for _, one := range running {
		if !one.IgnoresOwners() && slices.ContainsFunc(running, func(other Relay) bool { return !other.MayUse(one.Broker) }) {
			return WaitingDisputed
		}
	}
	return ""
}
