package app

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
)

// MissedError reports a source that did not answer. Its text is one line, and says what to do.
type MissedError struct {
	probe sourceProbe
	err   error
}

// Error implements error.
func (e *MissedError) Error() string {
	text := fmt.Sprintf("%s: %v", e.probe.name, e.err)
	if advice := e.advice(); advice != "" {
		text += "; " + advice
	}
	return text
}

// Unwrap returns what the source's client says.
func (e *MissedError) Unwrap() error { return e.err }

// advice suggests a remedy, which the client's own error cannot know.
func (e *MissedError) advice() string {
	refused := errors.Is(e.err, broker.ErrCredentials) || errors.Is(e.err, broker.ErrPermission)
	isCertificateError := errors.As(e.err, new(*tls.CertificateVerificationError))
	switch source := e.probe.source; {
	case errors.Is(e.err, context.DeadlineExceeded):
		return "it may only be slow: give it more time with --timeout"
	case source == doctor.SourceRabbitMQ && refused:
		return "give --management a user who may look"
	case source == doctor.SourceRabbitMQ && errors.Is(e.err, broker.ErrMissing), isCertificateError:
		return "" // these errors say enough by themselves
	case source == doctor.SourceRabbitMQ:
		return "check the address in --management, and that the plugin is enabled (rabbitmq-plugins enable rabbitmq_management)"
	case source == doctor.SourceStore:
		return "check --store, and that the database is up"
	case source == doctor.SourcePrometheus:
		return "check --prometheus, and that it is up"
	case refused:
		return "check the credentials in --broker"
	default:
		return "check --broker, and that it is up"
	}
}

// classifyTimeout turns a timeout into [broker.ErrUnreachable].
func classifyTimeout(ctx context.Context, err error) error {
	if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) && !errors.Is(err, broker.ErrUnreachable) {
		return fmt.Errorf("%w: no answer in time: %w", broker.ErrUnreachable, context.DeadlineExceeded)
	}
	return err
}
