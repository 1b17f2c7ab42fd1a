package telemetry

import (
	"context"
	"fmt"
	"net/http"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	exporter "go.opentelemetry.io/otel/exporters/prometheus"
	"go.opentelemetry.io/otel/sdk/metric"
)

// maxSeries is how many series one instrument may have. With many queues, OpenTelemetry's default limit would merge
// series long before ours does.
const maxSeries = 10_000

// Prometheus is the scrape endpoint of a process. It is an [http.Handler] for your mux,
// and the MeterProvider whose metrics it serves.
type Prometheus struct {
	http.Handler
	*metric.MeterProvider
}

// NewPrometheus makes an endpoint with its own registry, which also has the usual process_ and go_ metrics.
// It passes on options, such as a resource or views. The metrics
// have the names that the shipped alert rules use, without the labels of OpenTelemetry's scopes. The handler has no
// authentication: serve it where only your Prometheus can reach it.
func NewPrometheus(options ...metric.Option) (*Prometheus, error) {
	registry := prometheus.NewRegistry()
	registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	reader, err := exporter.New(exporter.WithRegisterer(registry), exporter.WithoutScopeInfo())
	if err != nil {
		return nil, fmt.Errorf("telemetry: %w", err)
	}
	options = append([]metric.Option{metric.WithReader(reader), metric.WithCardinalityLimit(maxSeries)}, options...)
	return &Prometheus{
		// A part that cannot be collected must not hide the rest.
		Handler:       promhttp.HandlerFor(registry, promhttp.HandlerOpts{ErrorHandling: promhttp.ContinueOnError}),
		MeterProvider: metric.NewMeterProvider(options...),
	}, nil
}

// Close shuts the provider down. After that, the handler serves nothing more.
func (p *Prometheus) Close(ctx context.Context) error { return p.Shutdown(ctx) }
