package daemon

import (
	"context"
	"net/http"

	"github.com/holdfast-mq/holdfast/telemetry"
)

// Metrics are those of a long-running command. They are served at /metrics, on the same address as its
// health.
type Metrics struct {
	*telemetry.Telemetry
	Endpoint *telemetry.Prometheus
}

// NewMetrics creates the instruments and their Prometheus endpoint.
func NewMetrics(version string) (*Metrics, error) {
	endpoint, err := telemetry.NewPrometheus()
	if err != nil {
		return nil, err
	}
	t, err := telemetry.New(telemetry.Config{MeterProvider: endpoint})
	if err != nil {
		return nil, err
	}
	if err := t.ReportVersion(version); err != nil {
		return nil, err
	}
	return &Metrics{t, endpoint}, nil
}

// Mount returns a handler that serves /metrics, and passes other paths to h.
func (m *Metrics) Mount(h http.Handler) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", m.Endpoint)
	mux.Handle("/", h)
	return mux
}

// WatchTables exports the metrics of the outbox, the inbox and the messages set aside.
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

// Shutdown closes the instruments and the endpoint.
func (m *Metrics) Shutdown() {
	_ = m.Close()
	_ = m.Endpoint.Close(context.Background()) // it is scraped, so there is nothing to flush
}
