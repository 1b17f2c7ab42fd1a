package gcppubsub

import "github.com/holdfast-mq/holdfast/broker"

var _ broker.Keyless = (*Broker)(nil)

// Keyless returns true: this broker has no routing keys.
func (*Broker) Keyless() bool { return true }
