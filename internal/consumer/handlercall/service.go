package handlercall

import (
	"context"

	"github.com/holdfast-mq/holdfast/broker"
)

// Service is what the sidecar knows about the service behind a consumer. Each field may be zero.
type Service struct {
	// Reachable fails while no call could arrive. A consumer joins no group before it succeeds.
	Reachable func(context.Context) error

	// BatchSize is how many calls of the handler reach the service together.
	BatchSize int

	// BrakeIsDefault says that nobody has chosen the consumer's brake.
	BrakeIsDefault bool

	// PrefetchIsDefault says that nobody has chosen its prefetch or its rate.
	PrefetchIsDefault bool

	// BrokerID lets serve tell this queue from one of the same name on another broker.
	BrokerID string

	// OnParked is called once the broker has confirmed a parked copy. It must not block.
	OnParked func(m *broker.Message, reason broker.Reason, err error)
}

type serviceKey struct{}

// WithService describes the service to a consumer that runs with the returned context.
func WithService(ctx context.Context, s Service) context.Context {
	return context.WithValue(ctx, serviceKey{}, s)
}

// ServiceOf returns the value of WithService.
func ServiceOf(ctx context.Context) Service {
	s, _ := ctx.Value(serviceKey{}).(Service)
	return s
}

// BrakeProbe describes the call that decides whether the brake is released.
type BrakeProbe struct {
	// IgnoresPoison says that the verdicts park and malformed decide nothing.
	IgnoresPoison bool
}

type brakeProbeKey struct{}

// AsBrakeProbe marks such a call.
func AsBrakeProbe(ctx context.Context, probe BrakeProbe) context.Context {
	return context.WithValue(ctx, brakeProbeKey{}, probe)
}

// BrakeProbeOf returns the value of AsBrakeProbe.
func BrakeProbeOf(ctx context.Context) (probe BrakeProbe, isProbe bool) {
	probe, isProbe = ctx.Value(brakeProbeKey{}).(BrakeProbe)
	return probe, isProbe
}
