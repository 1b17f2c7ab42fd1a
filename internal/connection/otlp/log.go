package otlp

import (
	"context"
	"log/slog"

	"github.com/go-logr/logr"
	"go.opentelemetry.io/otel"
)

// redirectLogs sends OpenTelemetry's errors to logger instead of stderr.
func redirectLogs(logger *slog.Logger) {
	otel.SetErrorHandler(otel.ErrorHandlerFunc(func(err error) { logger.Warn("OpenTelemetry reports an error", "error", err) }))
	otel.SetLogger(logr.FromSlogHandler(messageOnlyHandler{logger.Handler()}))
}

// messageOnlyHandler drops the attributes of OpenTelemetry's own log. They quote a malformed
// OTEL_EXPORTER_OTLP_HEADERS, which holds API keys.
type messageOnlyHandler struct{ slog.Handler }

func (h messageOnlyHandler) Enabled(ctx context.Context, level slog.Level) bool {
	return level >= slog.LevelError && h.Handler.Enabled(ctx, slog.LevelWarn)
}

func (h messageOnlyHandler) Handle(ctx context.Context, r slog.Record) error {
	return h.Handler.Handle(ctx, slog.NewRecord(r.Time, slog.LevelWarn, "OpenTelemetry failed at this step: "+r.Message, r.PC))
}
