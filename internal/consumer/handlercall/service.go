package handlercall

import (
	"context"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

// Service is what the sidecar tells its consumer about the service to which it passes the messages. Each field may be
// zero.
type Service struct {
	// Reachable fails while no call could arrive. A consumer joins no Kafka group before it succeeds.
	Reachable func(context.Context) error

	// BatchSize is how many calls of the handler reach the service together.
	BatchSize int

	// BrakeIsDefault gives the consumer the default brake, which pauses it when most messages fail, in place of its Brake.
	BrakeIsDefault bool

	// PrefetchIsDefault says that the user has chosen neither a prefetch nor a rate limit.
	PrefetchIsDefault bool

	// NamedKey says which key the consumer's OrderBy returns.
	NamedKey optional.NamedKey

	// BrokerID lets the monitoring server (holdfast serve) tell this queue from one of the same name on another broker.
	BrokerID string

	// OnParked is called once the broker has stored a message in the queue for failed messages. It must not block.
	OnParked func(m *broker.Message, reason broker.Reason, err error)
}

// BrakeProbe describes a call that tests the service while the brake is on. Its success can release the brake.
type BrakeProbe struct {
	// IgnoresPoison says that the test has no result if the service blames the message (the verdicts park and malformed).
	IgnoresPoison bool
}

type brakeProbeKey struct{}

// AsBrakeProbe returns the context for a call that is a BrakeProbe.
func AsBrakeProbe(ctx context.Context, probe BrakeProbe) context.Context {
	return context.WithValue(ctx, brakeProbeKey{}, probe)
}

// BrakeProbeOf returns the value of AsBrakeProbe.
func BrakeProbeOf(ctx context.Context) (probe BrakeProbe, isProbe bool) {
	probe, isProbe = ctx.Value(brakeProbeKey{}).(BrakeProbe)
	return probe, isProbe
}
