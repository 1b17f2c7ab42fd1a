package queues

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strings"
)

// BrokerID identifies a broker without revealing its URL, which may have secrets. It consists of short hashes,
// separated by spaces: first that of the realm, and then one for each host. The zero BrokerID is unknown.
type BrokerID string

// NewBrokerID identifies a broker by its realm, which is its kind and its virtual host, and by its hosts.
func NewBrokerID(realm string, hosts []string) BrokerID {
	var parts []string
	for _, part := range append([]string{realm}, hosts...) {
		sum := sha256.Sum256([]byte(part))
		parts = append(parts, hex.EncodeToString(sum[:8]))
	}
	return BrokerID(strings.Join(parts, " "))
}

// Match says whether two URLs lead to the same queues.
type Match uint8

// The matches.
const (
	UnknownBroker Match = iota // one of the ids is unknown
	SameBroker
	OtherHost   // same realm, but no common host. It may still be the same broker, as through a tunnel
	OtherBroker // another kind of broker, or another virtual host
)

// Match compares two brokers. One common host is enough, because a URL need not name all nodes.
func (id BrokerID) Match(other BrokerID) Match {
	hashes := strings.Fields(string(id))
	otherHashes := strings.Fields(string(other))
	switch {
	case len(hashes) == 0 || len(otherHashes) == 0:
		return UnknownBroker
	case hashes[0] != otherHashes[0]: // the realms; the hosts follow
		return OtherBroker
	case slices.ContainsFunc(hashes[1:], func(host string) bool { return slices.Contains(otherHashes[1:], host) }):
		return SameBroker
	}
	return OtherHost
}
