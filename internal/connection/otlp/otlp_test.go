package otlp

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

func TestTheVariablesChooseTheExporter(t *testing.T) {
	const endpoint = "EXPORTER_OTLP_ENDPOINT=http://collector "
	for variables, want := range map[string]string{
		"":                     "",
		"TRACES_EXPORTER=otlp": protocolHTTP,
		"EXPORTER_OTLP_METRICS_ENDPOINT=http://collector": "",
		"EXPORTER_OTLP_ENDPOINT=collector:4317":           "OTEL_EXPORTER_OTLP_ENDPOINT",
		endpoint:                                          protocolHTTP,
		endpoint + "SDK_DISABLED=TRUE":                    "",
		endpoint + "TRACES_EXPORTER=none":                 "",
		endpoint + "TRACES_EXPORTER=console,otlp":         protocolHTTP,
		endpoint + "TRACES_EXPORTER=zipkin":               "OTEL_TRACES_EXPORTER",
		endpoint + "EXPORTER_OTLP_PROTOCOL=http/json":     "OTEL_EXPORTER_OTLP_PROTOCOL",
		endpoint + "EXPORTER_OTLP_PROTOCOL=http/json EXPORTER_OTLP_TRACES_PROTOCOL=grpc": protocolGRPC,
	} {
		env := map[string]string{}
		for pair := range strings.FieldsSeq(variables) {
			name, value, _ := strings.Cut(pair, "=")
			env["OTEL_"+name] = value
		}
		to, err := targetFor("TRACES", func(name string) string { return env[name] })
		got := to.protocol
		if err != nil {
			got += strings.Fields(err.Error())[0] // the variable that is wrong
		}
		if got != want {
			t.Errorf("%s: got %q, want %q", variables, got, want)
		}
	}
}

func TestGRPCTakesAHostAndAPort(t *testing.T) {
	var called atomic.Bool
	collector := httptest.NewUnstartedServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		called.Store(strings.HasSuffix(r.URL.Path, "TraceService/Export"))
	}))
	collector.Config.Protocols = new(http.Protocols)
	collector.Config.Protocols.SetUnencryptedHTTP2(true)
	collector.Start()
	defer collector.Close()
	t.Setenv("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", collector.Listener.Addr().String())
	t.Setenv("OTEL_EXPORTER_OTLP_PROTOCOL", "grpc")
	t.Setenv("OTEL_EXPORTER_OTLP_INSECURE", "true")
	t.Setenv("OTEL_METRICS_EXPORTER", "none")
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	e := Start(ctx, os.Getenv, slog.New(slog.DiscardHandler))
	if e.TracerProvider == nil {
		t.Fatal("traces are not exported")
	}
	_, span := e.TracerProvider.Tracer("test").Start(ctx, "test")
	span.End()
	e.Shutdown(ctx)
	if !called.Load() {
		t.Error("the collector got no spans")
	}
}
