package jetstream

// This section creates the successor, for a takeover and for its undo. t.bookmark has the position, and the push
// consumer's settings.

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/broker"
)

// pushConfigKey is the metadata in which a successor keeps the settings of the original push consumer.
const pushConfigKey = "holdfast.push_consumer"

// startMethod is how the successor gets to its position. An undo keeps the original deliver policy where it can,
// because clients compare it with their own.
type startMethod uint8

const (
	startBySequence startMethod = iota // with the deliver policy by_start_sequence
	startUnchanged                     // from the beginning, since a work queue has only unfinished messages
	startByReset                       // with its original policy, and then moved by CONSUMER.RESET
	startAtEnd                         // the policy is "new", and no message waits
)

func (t *takeover) chooseStartMethod() startMethod {
	// Nothing waits for its delivery or its acknowledgement. That is unknown once the old consumer is deleted.
	caughtUp := t.current != nil && t.current.NumPending == 0 && t.current.NumAckPending == 0
	switch {
	case t.isWorkQueue():
		return startUnchanged
	case t.undo && t.canReset():
		return startByReset
	case t.undo && caughtUp && t.bookmark.Push.DeliverPolicy == jetstream.DeliverNewPolicy:
		return startAtEnd
	}
	return startBySequence
}

// canReset reports whether the server has CONSUMER.RESET, and allows it for the push consumer's deliver policy.
func (t *takeover) canReset() bool {
	policies := []jetstream.DeliverPolicy{jetstream.DeliverAllPolicy, jetstream.DeliverByStartSequencePolicy, jetstream.DeliverByStartTimePolicy}
	return versionAtLeast(t.conn.nc.ConnectedServerVersion(), 2, 14) && slices.Contains(policies, t.bookmark.Push.DeliverPolicy)
}

func (t *takeover) createSuccessor(ctx context.Context) error {
	cfg := t.bookmark.Push
	if !t.undo {
		cfg = pullConfig(cfg)
	}
	switch t.method {
	case startUnchanged:
		return t.conn.addConsumer(ctx, t.source, cfg)
	case startByReset:
		return t.createAndReset(ctx, cfg)
	case startAtEnd:
		return t.createAtEnd(ctx, cfg)
	default:
		return t.createBySequence(ctx, cfg)
	}
}

// createBySequence replaces cfg's deliver policy. So the metadata saves the original settings even in an undo: a later
// takeover and undo may be able to restore the policy.
func (t *takeover) createBySequence(ctx context.Context, cfg jetstream.ConsumerConfig) error {
	cfg.Metadata = metadataWithConfig(t.bookmark.Push)
	return t.conn.addConsumer(ctx, t.source, startingAt(t.bookmark.Start, cfg))
}

// createAndReset keeps the consumer paused until it is at its position, or an early subscriber would get the history.
func (t *takeover) createAndReset(ctx context.Context, cfg jetstream.ConsumerConfig) error {
	c, s := t.conn, t.source
	cfg.PauseUntil = new(time.Now().AddDate(100, 0, 0)) // a pause needs an end; the last request below replaces this one
	if err := c.addConsumer(ctx, s, cfg); err != nil {
		return err
	}
	// request takes a name for errors, and the API subject on which to watch for a permission error.
	_, err := request(ctx, c, "reset consumer "+s.String(), "CONSUMER.RESET."+s.stream+"."+s.consumer, func(ctx context.Context) (any, error) {
		return c.js.ResetConsumerToSequence(ctx, s.stream, s.consumer, t.bookmark.Start)
	})
	if err != nil {
		return err
	}
	_, err = request(ctx, c, "resume consumer "+s.String(), "CONSUMER.PAUSE."+s.stream+"."+s.consumer, func(ctx context.Context) (any, error) {
		if until := t.bookmark.Push.PauseUntil; until != nil { // the owner had paused it, so restore that pause
			return c.js.PauseConsumer(ctx, s.stream, s.consumer, *until)
		}
		return c.js.ResumeConsumer(ctx, s.stream, s.consumer)
	})
	return err
}

// createAtEnd creates the consumer with the deliver policy "new". That would skip a message that has arrived since the
// plan. The bookmark is itself a consumer, which stands at the planned position and so counts such a message as
// pending. If it does, createAtEnd creates the consumer again, by sequence.
func (t *takeover) createAtEnd(ctx context.Context, cfg jetstream.ConsumerConfig) error {
	if err := t.conn.addConsumer(ctx, t.source, cfg); err != nil {
		return err
	}
	info, err := t.conn.consumerInfo(ctx, bookmarkOf(t.source))
	if err != nil || info.NumPending == 0 {
		return err
	}
	if err := t.conn.removeConsumer(ctx, t.source); err != nil {
		return err
	}
	t.warnOfDeliverPolicy()
	return t.createBySequence(ctx, cfg)
}

// pullConfig returns the successor's settings. It leaves out those that only a push consumer may have, and those that
// would strand messages: MaxDeliver (-1 is unlimited), BackOff and InactiveThreshold.
func pullConfig(push jetstream.ConsumerConfig) jetstream.ConsumerConfig {
	cfg := jetstream.ConsumerConfig{
		Durable: push.Durable, Description: push.Description, FilterSubject: push.FilterSubject, FilterSubjects: push.FilterSubjects,
		AckPolicy: jetstream.AckExplicitPolicy, MaxDeliver: -1, MaxAckPending: push.MaxAckPending, SampleFrequency: push.SampleFrequency,
		Replicas: push.Replicas, MemoryStorage: push.MemoryStorage, PauseUntil: push.PauseUntil, Metadata: metadataWithConfig(push),
	}
	if len(push.BackOff) == 0 { // with a BackOff, the server has overwritten AckWait with its first delay
		cfg.AckWait = push.AckWait
	}
	return cfg
}

func startingAt(sequence uint64, cfg jetstream.ConsumerConfig) jetstream.ConsumerConfig {
	cfg.DeliverPolicy = jetstream.DeliverByStartSequencePolicy
	cfg.OptStartSeq = sequence
	cfg.OptStartTime = nil
	return cfg
}

// metadataWithConfig returns the push consumer's metadata, with its settings added for an undo.
func metadataWithConfig(push jetstream.ConsumerConfig) map[string]string {
	metadata := map[string]string{pushConfigKey: jsonText(push)}
	maps.Copy(metadata, push.Metadata)
	return metadata
}

// originalPushConfig returns the settings of the push consumer that an undo restores, given the consumer's present
// settings. These can be of three kinds: a push consumer's that has nothing saved in its metadata, a push consumer's
// that an undo has made by sequence, or a pull successor's.
func originalPushConfig(cfg jetstream.ConsumerConfig) (jetstream.ConsumerConfig, error) {
	savedJSON, hasSaved := cfg.Metadata[pushConfigKey]
	// Keep only the owner's keys. Those that begin with "_nats." are the server's.
	cfg.Metadata = maps.Clone(cfg.Metadata)
	maps.DeleteFunc(cfg.Metadata, func(key, _ string) bool { return key == pushConfigKey || strings.HasPrefix(key, "_nats.") })
	if !hasSaved {
		return cfg, nil
	}
	var saved jetstream.ConsumerConfig
	if json.Unmarshal([]byte(savedJSON), &saved) != nil || !isPush(saved) || saved.Durable != cfg.Durable {
		return cfg, fmt.Errorf("jetstream: the metadata %s of consumer %s does not describe its push consumer: %w", pushConfigKey, cfg.Durable, broker.ErrMismatch)
	}
	if isPush(cfg) { // an earlier undo had to change its deliver policy
		cfg.DeliverPolicy = saved.DeliverPolicy
		cfg.OptStartSeq = saved.OptStartSeq
		cfg.OptStartTime = saved.OptStartTime
		return cfg, nil
	}
	// The owner may have changed these on the pull consumer. If the old filter came back, an interest stream would drop
	// the messages that only the new one matches, because it keeps a message only while a consumer wants it.
	saved.FilterSubject = cfg.FilterSubject
	saved.FilterSubjects = cfg.FilterSubjects
	saved.PauseUntil = cfg.PauseUntil
	return saved, nil
}

func isPush(cfg jetstream.ConsumerConfig) bool { return cfg.DeliverSubject != "" }

func wasTakenOver(cfg jetstream.ConsumerConfig) bool {
	return !isPush(cfg) && cfg.Metadata[pushConfigKey] != ""
}
