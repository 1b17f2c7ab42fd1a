package kafka

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/connection/tlsfiles"
)

var errClosed = fmt.Errorf("kafka: %w", broker.ErrClosed)

// classify says in err what was tried, and wraps it in its class: the error of package broker, such as
// [broker.ErrMissing], by which callers decide what to do. An error that has a class, or is a cancellation, gets none
// added.
func classify(what string, err error) error {
	switch {
	case err == nil:
		return nil
	case broker.HasClass(err), errors.Is(err, context.Canceled):
		return fmt.Errorf("kafka: %s: %w", what, err)
	}
	return fmt.Errorf("kafka: %s: %w: %w", what, classOf(err), explainLogin(err))
}

func classOf(err error) error {
	var answer *kerr.Error
	switch {
	case errors.Is(err, kgo.ErrClientClosed):
		return broker.ErrClosed
	case isAny(err, kerr.SaslAuthenticationFailed, kerr.UnsupportedSaslMechanism, kerr.IllegalSaslState), tlsfiles.Advice(err) != "":
		return broker.ErrCredentials
	case isDenied(err), errors.Is(err, kerr.PolicyViolation):
		return broker.ErrPermission
	case isUnknownTopic(err), isAny(err, kerr.GroupIDNotFound, kerr.InvalidTopicException):
		return broker.ErrMissing
	case errors.Is(err, kerr.UnsupportedVersion):
		return broker.ErrUnsupported
	case errors.As(err, &answer) && !answer.Retriable:
		return broker.ErrRefused
	}
	return broker.ErrUnreachable
}

func isAny(err error, targets ...error) bool {
	return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
}

func isDenied(err error) bool {
	return isAny(err, kerr.TopicAuthorizationFailed, kerr.GroupAuthorizationFailed, kerr.ClusterAuthorizationFailed)
}

func isUnknownTopic(err error) bool {
	return isAny(err, kerr.UnknownTopicOrPartition, kerr.UnknownTopicID)
}

func isTooLarge(err error) bool { return isAny(err, kerr.MessageTooLarge, kerr.RecordListTooLarge) }

// isInvalid reports whether a batch was refused for one of its records, such as one without a key for a compacted topic.
func isInvalid(err error) bool { return isAny(err, kerr.InvalidRecord, kerr.InvalidTimestamp) }

func unsupported(format string, args ...any) error {
	return fmt.Errorf("kafka: %s: %w", fmt.Sprintf(format, args...), broker.ErrUnsupported)
}

// publishResult turns the client's error for a record into the outcome of the publish. The outcome is unknown unless a
// broker has clearly refused the record.
func publishResult(topic string, err error) error {
	switch {
	case err == nil:
		return nil
	case isUnknownTopic(err), errors.Is(err, kerr.InvalidTopicException):
		return fmt.Errorf("kafka: there is no topic %s: %w: %w", topic, broker.ErrUnrouted, err)
	case errors.Is(err, kerr.ClusterAuthorizationFailed): // the client remembers this denial until it is closed
		return fmt.Errorf("kafka: topic %s did not get the record: %s: %w: %w: %w", topic, idempotenceAdvice, broker.ErrRefused, broker.ErrPermission, err)
	case isDenied(err):
		return fmt.Errorf("kafka: grant Write on topic %s: %w: %w: %w", topic, broker.ErrRefused, broker.ErrPermission, err)
	case isTooLarge(err):
		return fmt.Errorf("kafka: the record is larger than max.message.bytes of topic %s: %w: %w", topic, broker.ErrRefused, err)
	case isInvalid(err), isAny(err, kerr.UnsupportedCompressionType, kerr.PolicyViolation):
		return fmt.Errorf("kafka: topic %s did not take the record: %w: %w", topic, broker.ErrRefused, err)
	}
	return fmt.Errorf("kafka: it is not known whether topic %s has the record: %w: %w", topic, broker.ErrUnknown, err)
}
