package telemetry

import "github.com/holdfast-mq/holdfast/outbox"

// ObserveRelay does nothing: no metric depends on a relay's events.
//
// Deprecated: [Telemetry.WatchRelay] provides all metrics of a relay.
func (t *Telemetry) ObserveRelay(outbox.RelayEvent) {}
