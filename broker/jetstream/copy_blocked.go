package jetstream

// A replay removes an original only after its copy is confirmed. But a stream with discard=new can be full of the
// failed messages themselves, and then no replay gets any further. This section detects that beforehand, and says what
// to do.

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
)

// checkNotBlocked refuses the copy of m if the stream has no room for it, and repeating the replay would not help.
func (i *copyInspector) checkNotBlocked(ctx context.Context, cfg jetstream.StreamConfig, subject string, m *broker.Stored) error {
	if cfg.Discard != jetstream.DiscardNew {
		return nil
	}
	limit, err := i.reachedLimit(ctx, cfg, subject)
	if limit == "" { // there is room, or the lookup has failed
		return err
	}
	full := fmt.Sprintf("stream %s takes no more than %s", cfg.Name, limit)
	if cfg.Retention == jetstream.LimitsPolicy {
		return &unreachableError{full + ", and keeps those that are processed. Raise that limit: nats stream edit " + textfmt.ShellWord(cfg.Name)}
	}
	// This stream removes what is processed, so the replay is refused only if the original itself takes up the room.
	// The driver has recorded the original's sequence and queue in headers.
	headers := encodeHeaders(m.Message)
	originalIsStored, err := i.hasOriginal(ctx, cfg.Name, firstValue(headers, dlqformat.JetStreamSequence), m)
	if !originalIsStored {
		return err
	}
	queue := textfmt.ShellWord(firstValue(headers, dlqformat.JetStreamQueue))
	return &unreachableError{fmt.Sprintf("%s, and the failed message itself takes up that room. Raise that limit, or move the failed messages through a file: "+
		"holdfast export %s --remove --file failed.jsonl, and then holdfast import failed.jsonl --to-queue %s", full, queue, queue)}
}

// reachedLimit returns the limit at which the stream refuses a copy under subject, in words, or "".
func (i *copyInspector) reachedLimit(ctx context.Context, cfg jetstream.StreamConfig, subject string) (string, error) {
	if cfg.MaxMsgs > 0 && cfg.Retention != jetstream.LimitsPolicy { // otherwise rejectingLimit or addHeadrooms covers MaxMsgs
		switch stuck, err := i.isStuck(ctx, cfg.Name); {
		case err != nil:
			return "", err
		case stuck:
			return textfmt.Amount(cfg.MaxMsgs, "message"), nil
		}
	}
	if !cfg.DiscardNewPerSubject {
		return "", nil
	}
	stored, err := i.countSubject(ctx, cfg.Name, subject)
	if err != nil || stored < cfg.MaxMsgsPerSubject {
		return "", err
	}
	return textfmt.Amount(cfg.MaxMsgsPerSubject, "message") + " of each subject", nil
}

// isStuck reports whether the stream is at MaxMsgs while none of its consumers has work, so that none will make room.
// It keeps its first answer: later the stream may be full of copies, which a service is about to take.
func (i *copyInspector) isStuck(ctx context.Context, name string) (bool, error) {
	if stuck, known := i.stuck[name]; known {
		return stuck, nil
	}
	stream, err := i.conn.stream(ctx, name)
	if err != nil {
		return false, err
	}
	i.stuck[name] = false
	if info := stream.CachedInfo(); int64(info.State.Msgs) < info.Config.MaxMsgs {
		return false, nil
	}
	consumers, err := i.conn.listConsumers(ctx, stream)
	hasWork := func(info *jetstream.ConsumerInfo) bool { return info.NumPending > 0 || info.NumAckPending > 0 }
	i.stuck[name] = err == nil && !slices.ContainsFunc(consumers, hasWork) // if the list fails, just try the copy
	return i.stuck[name], nil
}

// hasOriginal reports whether stream still has the failed message m at the recorded sequence.
func (i *copyInspector) hasOriginal(ctx context.Context, stream, recorded string, m *broker.Stored) (bool, error) {
	sequence, isNumber := sequenceOf(recorded)
	if !isNumber || sequence == 0 || m.Message.Headers[dlqformat.JetStreamStream] != stream {
		return false, nil
	}
	raw, err := i.conn.getMessage(ctx, stream, getRequest{Sequence: sequence})
	if errors.Is(err, jetstream.ErrMsgNotFound) {
		return false, nil
	}
	return err == nil && bytes.Equal(raw.Data, m.Message.Body), err
}
