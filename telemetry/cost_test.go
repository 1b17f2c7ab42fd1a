package telemetry_test

import (
	"context"
	"testing"
	"time"

	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/telemetry"
)

// BenchmarkMessage measures what telemetry adds to a message that succeeds: its metrics, and a
// span for one message in a hundred, chosen by us or by the sampler, or for each.
func BenchmarkMessage(b *testing.B) {
	for name, c := range map[string]struct {
		sampler sdktrace.Sampler
		oneIn   int
	}{
		"metrics": {}, "one_in_100": {sdktrace.AlwaysSample(), 100}, "sampler": {sdktrace.TraceIDRatioBased(0.01), 0}, "all": {sdktrace.AlwaysSample(), 0},
	} {
		b.Run(name, func(b *testing.B) {
			cfg := telemetry.Config{MeterProvider: sdkmetric.NewMeterProvider(sdkmetric.WithReader(sdkmetric.NewManualReader())), TraceOneIn: c.oneIn}
			if c.sampler != nil {
				cfg.TracerProvider = sdktrace.NewTracerProvider(sdktrace.WithSampler(c.sampler))
			}
			t, err := telemetry.New(cfg)
			if err != nil {
				b.Fatal(err)
			}
			message := &holdfast.Message{ID: "1", Attempt: 1, Origin: holdfast.Origin{Queue: "orders"}}
			done := holdfast.Event{Kind: holdfast.EventDone, Queue: "orders", MessageID: "1", Attempt: 1, Try: 1, Duration: time.Microsecond}
			b.ReportAllocs()
			for b.Loop() {
				var span holdfast.Span
				if c.sampler != nil {
					_, span = t.Start(context.Background(), message, "")
				}
				t.Observe(done)
				if span != nil {
					span.End(done)
				}
			}
		})
	}
}
