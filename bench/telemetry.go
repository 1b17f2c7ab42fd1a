package main

import (
	"context"
	"math/rand/v2"
	"net/http/httptest"
	"time"

	sdktrace "go.opentelemetry.io/otel/sdk/trace"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/telemetry"
)

// scrapeEvery is more often than anybody scrapes.
const scrapeEvery = time.Second

// telemetryTarget is the share of its rate that a consumer must keep with telemetry.
const telemetryTarget = 0.95

// telemetryScenarios compare Holdfast with and without telemetry: metrics alone, a span for one attempt in
// a hundred as in a busy service, and a span for each.
func telemetryScenarios(messages int) []scenario {
	against := func(name string, target float64, t *instrumentation) scenario {
		run := func(t *instrumentation) func(context.Context, runEnv) error {
			return runInstrumented(openRabbitMQ, source, happyPrefetch, succeed, t)
		}
		return scenario{
			name: name, messages: messages, prefetch: happyPrefetch, reportUsage: true,
			ours:   variant{name: name, run: run(t)},
			peers:  []variant{{name: "no telemetry", run: run(nil)}},
			target: target,
		}
	}
	traces := against("traces", telemetryTarget, newInstrumentation(100))
	traces.reference = &variant{name: "a handler that only makes those spans", run: runHoldfast(openRabbitMQ, source, happyPrefetch, bareSpans(100))}
	return []scenario{
		against("metrics", telemetryTarget, newInstrumentation(0)),
		traces,
		against("traces-of-all", 0, newInstrumentation(1)),
	}
}

// bareSpans returns a handler that makes a span without attributes for one call in oneIn.
func bareSpans(oneIn int) func() error {
	tracer := sdktrace.NewTracerProvider(sdktrace.WithBatcher(discardExporter{})).Tracer("bench")
	return func() error {
		if rand.N(oneIn) == 0 {
			_, span := tracer.Start(context.Background(), "process")
			span.End()
		}
		return nil
	}
}

// instrumentation is a consumer's telemetry. nil means none.
type instrumentation struct {
	metrics   *telemetry.Prometheus
	telemetry *telemetry.Telemetry
	traces    bool
}

// newInstrumentation makes metrics, and traces one attempt in oneIn; 0 traces none.
func newInstrumentation(oneIn int) *instrumentation {
	metrics, err := telemetry.NewPrometheus()
	if err != nil {
		panic(err) // its registry is its own and empty
	}
	cfg := telemetry.Config{MeterProvider: metrics, TraceOneIn: oneIn}
	if oneIn > 0 {
		// Spans are made and ended as in a service. Sending them is the exporter's cost, not the consumer's.
		cfg.TracerProvider = sdktrace.NewTracerProvider(sdktrace.WithBatcher(discardExporter{}))
	}
	t, err := telemetry.New(cfg)
	if err != nil {
		panic(err)
	}
	return &instrumentation{metrics, t, oneIn > 0}
}

func (t *instrumentation) apply(cfg holdfast.ConsumerConfig) holdfast.ConsumerConfig {
	if t == nil {
		return cfg
	}
	cfg.Observer = t.telemetry
	if t.traces {
		cfg.Tracer = t.telemetry
	}
	return cfg
}

// watch scrapes until ended is called.
func (t *instrumentation) watch(ctx context.Context, c *holdfast.Consumer) (ended func()) {
	if t == nil {
		return func() {}
	}
	unwatch := t.telemetry.Watch(c)
	ctx, stop := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for sleep(ctx, scrapeEvery); ctx.Err() == nil; sleep(ctx, scrapeEvery) {
			t.metrics.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest("GET", "/metrics", nil))
		}
	}()
	return func() {
		stop()
		<-done
		unwatch()
	}
}

// discardExporter takes spans and keeps none.
type discardExporter struct{}

func (discardExporter) ExportSpans(context.Context, []sdktrace.ReadOnlySpan) error { return nil }
func (discardExporter) Shutdown(context.Context) error                             { return nil }
