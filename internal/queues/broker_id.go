package queues

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strings"
)

// BrokerID tells brokers apart without their URLs, which may have secrets. The zero BrokerID is unknown.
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
	UnknownBroker Match = iota
	SameBroker
	OtherHost // it may still be the same broker, as through a tunnel
	OtherBroker
)

// Match compares two brokers. One common host is enough, because a URL need not name all nodes.
func (id BrokerID) Match(other BrokerID) Match {
	a := strings.Fields(string(id))
	b := strings.Fields(string(other))
	switch {
	case len(a) == 0 || len(b) == 0:
		return UnknownBroker
	case a[0] != b[0]:
		return OtherBroker
	case slices.ContainsFunc(a[1:], func(host string) bool { return slices.Contains(b[1:], host) }):
		return SameBroker
	}
	return OtherHost
}
