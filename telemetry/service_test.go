package telemetry_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/service"
	"github.com/holdfast-mq/holdfast/telemetry"
)

func TestAServiceServesTheMetricsOfItsConsumers(t *testing.T) {
	metrics, err := telemetry.NewPrometheus()
	if err != nil {
		t.Fatal(err)
	}
	tel, err := telemetry.New(telemetry.Config{MeterProvider: metrics})
	if err != nil {
		t.Fatal(err)
	}
	defer tel.Close()
	b := membroker.New()
	defer b.Close()
	b.DeclareQueue("billing")
	cfg := service.Config{Broker: b, Telemetry: tel, Mux: http.NewServeMux(), Consumers: []holdfast.ConsumerConfig{
		{Queue: "billing", Handler: func(context.Context, *holdfast.Message) error { return nil }},
	}}
	cfg.Mux.Handle("GET /metrics", metrics)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	scraped := httptest.NewRecorder()
	cfg.Tasks = append(cfg.Tasks, func(context.Context) error {
		defer stop()
		cfg.Mux.ServeHTTP(scraped, httptest.NewRequest(http.MethodGet, "/metrics", nil))
		return nil
	})
	if err := service.Run(ctx, cfg); err != nil || !strings.Contains(scraped.Body.String(), `="billing"`) {
		t.Errorf("%v\n%s", err, scraped.Body)
	}
}
