package app

import (
	"slices"

	"github.com/holdfast-mq/holdfast/telemetry"
)

// WatchBrokers reports the metrics of each broker until stop is called. They have its name only if there are several.
func (s *Site) WatchBrokers(t *telemetry.Telemetry) (stop func()) {
	var stops []func()
	for _, b := range s.brokers {
		stops = append(stops, t.WatchBroker(func() telemetry.BrokerLook {
			look := b.monitor.Metrics()
			if len(s.brokers) > 1 {
				look.Broker = b.Name
			}
			return look
		}))
	}
	return func() {
		for _, stop := range stops {
			stop()
		}
	}
}

// Metrics says what fails in the site, and what it leaves on its brokers. Only the caller knows of a refused file.
func (s *Site) Metrics(fileRefused bool) telemetry.ServerLook {
	look := telemetry.ServerLook{Up: s.storeWorks(), ConfigRefused: fileRefused, Untaken: map[telemetry.BrokerQueue]int64{}}
	for _, t := range s.Troubles() {
		if failing := (telemetry.BrokerQueue{Broker: t.Broker, Queue: t.Queue}); t.Broker != "" && !slices.Contains(look.Failing, failing) {
			look.Failing = append(look.Failing, failing)
		}
	}
	for _, b := range s.brokers {
		for _, q := range b.finder.current().untaken {
			look.Untaken[telemetry.BrokerQueue{Broker: b.Name, Queue: q.Queue}] = q.Messages
		}
	}
	return look
}
