package daemon

import (
	"context"
	"net/http"
	"time"

	"github.com/holdfast-mq/holdfast/internal/connection/otlp"
	"github.com/holdfast-mq/holdfast/telemetry"
)

// Metrics has the instruments of a long-running command. They are served at /metrics, on the same address as its
// health.
type Metrics struct {
	*telemetry.Telemetry
	Endpoint *telemetry.Prometheus

	exporters otlp.Exporters
}

// flushTimeout is how long Shutdown waits for an OpenTelemetry collector.
const flushTimeout = 3 * time.Second

// NewMetrics creates the instruments and their Prometheus endpoint.
func NewMetrics(version string) (*Metrics, error) {
	return NewExportedMetrics(version, otlp.Exporters{})
}

// NewExportedMetrics is [NewMetrics] with exporters, which [Metrics.Shutdown] ends.
func NewExportedMetrics(version string, exporters otlp.Exporters) (*Metrics, error) {
	endpoint, err := telemetry.NewPrometheus(exporters.MeterOptions...)
	if err != nil {
		return nil, err
	}
	t, err := telemetry.New(telemetry.Config{MeterProvider: endpoint, TracerProvider: exporters.TracerProvider})
	if err != nil {
		return nil, err
	}
	if err := t.ReportVersion(version); err != nil {
		return nil, err
	}
	return &Metrics{t, endpoint, exporters}, nil
}

// Mount returns a handler that serves /metrics, and passes other paths to h.
func (m *Metrics) Mount(h http.Handler) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", m.Endpoint)
	mux.Handle("/", h)
	return mux
}

// WatchTables exports the metrics of Holdfast's tables in a service's database: the outbox, the inbox, and the messages
// that are set aside until they can be applied.
func (m *Metrics) WatchTables(s interface {
	telemetry.Outbox
	telemetry.Inbox
	telemetry.SetAsides
},
) {
	m.WatchOutbox(s)
	m.WatchInbox(s)
	m.WatchSetAsides(s)
}

// Shutdown flushes the exporters, and closes the instruments and the endpoint.
func (m *Metrics) Shutdown() {
	ctx, cancel := context.WithTimeout(context.Background(), flushTimeout)
	defer cancel()
	m.exporters.Shutdown(ctx)
	_ = m.Close()
	_ = m.Endpoint.Close(context.Background()) // it is scraped, so there is nothing to flush
}
