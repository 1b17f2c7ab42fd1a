package app

import (
	"context"
	"errors"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"

	"github.com/holdfast-mq/holdfast/console"
	"github.com/holdfast-mq/holdfast/failures"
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

// SiteMetrics says what fails in a site, and what it leaves on its brokers.
type SiteMetrics struct {
	StoreWorks  bool
	FileRefused bool
	Troubles    []failures.TaskError
	Untaken     map[string][]console.Untaken // by broker
}

// Metrics returns the site's metrics. Only the caller knows of a refused file.
func (s *Site) Metrics(fileRefused bool) SiteMetrics {
	m := SiteMetrics{StoreWorks: s.storeWorks(), FileRefused: fileRefused, Troubles: s.Troubles(), Untaken: map[string][]console.Untaken{}}
	for _, b := range s.brokers {
		m.Untaken[b.Name] = b.finder.current().untaken
	}
	return m
}

// WatchSite reports the result of snapshot at each collection.
func WatchSite(provider metric.MeterProvider, snapshot func() SiteMetrics) (all error) {
	meter := provider.Meter("github.com/holdfast-mq/holdfast/serve")
	gauge := func(name, description string) metric.Int64ObservableGauge {
		g, err := meter.Int64ObservableGauge(name, metric.WithDescription(description))
		all = errors.Join(all, err)
		return g
	}
	up := gauge("holdfast.store.up", "1 while this serve and its database work, whatever its brokers do.")
	failing := gauge("holdfast.store.broker_trouble", "1 while the store's work on a broker, or on one of its queues, fails.")
	untaken := gauge("holdfast.store.untaken", "Messages in a parked or dead-letter queue that the store does not take.")
	refused := gauge("holdfast.config_refused", "1 while serve runs an earlier version of its file, because it cannot use the present one.")
	_, err := meter.RegisterCallback(func(_ context.Context, o metric.Observer) error {
		s := snapshot()
		o.ObserveInt64(up, oneIf(s.StoreWorks))
		o.ObserveInt64(refused, oneIf(s.FileRefused))
		for _, t := range s.Troubles {
			if t.Broker != "" {
				o.ObserveInt64(failing, 1, queueLabels(t.Broker, t.Queue))
			}
		}
		for broker, queues := range s.Untaken {
			for _, q := range queues {
				o.ObserveInt64(untaken, q.Messages, queueLabels(broker, q.Queue))
			}
		}
		return nil
	}, up, failing, untaken, refused)
	return errors.Join(all, err)
}

func queueLabels(broker, queue string) metric.ObserveOption {
	return metric.WithAttributes(attribute.String("broker", broker), attribute.String("queue", queue))
}

func oneIf(condition bool) int64 {
	if condition {
		return 1
	}
	return 0
}
