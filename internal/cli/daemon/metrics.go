package daemon

import (
	"context"
	"net/http"

	"github.com/holdfast-mq/holdfast/telemetry"
)

// metrics are those of a command that goes on for long. They are served beside
// its health, at /metrics: one address for whoever looks after the process.
type Metrics struct {
	*telemetry.Telemetry
	Endpoint *telemetry.Prometheus
}

func NewMetrics() (*Metrics, error) {
	endpoint, err := telemetry.NewPrometheus()
	if err != nil {
		return nil, err
	}
	t, err := telemetry.New(telemetry.Config{MeterProvider: endpoint})
	if err != nil {
		return nil, err
	}
	return &Metrics{t, endpoint}, nil
}

// Mount serves them beside another handler's paths.
func (m *Metrics) Mount(h http.Handler) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", m.Endpoint)
	mux.Handle("/", h)
	return mux
}

// WatchTables tells of the whole outbox, inbox and what is set aside.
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

func (m *Metrics) Shutdown() {
	_ = m.Close()
	_ = m.Endpoint.Close(context.Background()) // nothing is sent anywhere: it is asked
}
