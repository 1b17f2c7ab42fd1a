package jetstream

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/broker"
)

const bookmarkKey = "holdfast.takeover"

// bookmark is what a takeover needs once the old consumer is deleted. It is the metadata of a temporary consumer, which
// also keeps an interest stream from dropping the messages meanwhile.
type bookmark struct {
	Push     jetstream.ConsumerConfig `json:"push"`     // the push consumer's settings
	Start    uint64                   `json:"start"`    // the stream sequence at which the new consumer starts
	Replaces time.Time                `json:"replaces"` // when the old consumer was created
}

// bookmarkOf names the temporary consumer that holds the bookmark of s.
func bookmarkOf(s source) source {
	return source{stream: s.stream, consumer: fmt.Sprintf("holdfast-takeover-%.8x", sha256.Sum256([]byte(s.consumer)))}
}

func (c *conn) readBookmark(ctx context.Context, s source) (b bookmark, found bool, err error) {
	info, err := c.consumerInfo(ctx, bookmarkOf(s))
	if errors.Is(err, broker.ErrMissing) {
		return b, false, nil
	}
	if err != nil {
		return b, false, err
	}
	if err := json.Unmarshal([]byte(info.Config.Metadata[bookmarkKey]), &b); err != nil {
		return b, false, fmt.Errorf("jetstream: the metadata of consumer %v: %w: %w", bookmarkOf(s), broker.ErrMismatch, err)
	}
	return b, true, nil
}

// writeBookmark stores b. It first deletes any older bookmark, so call it only while s still exists and has the
// position.
func (c *conn) writeBookmark(ctx context.Context, s source, b bookmark) error {
	at := bookmarkOf(s)
	if err := c.removeConsumer(ctx, at); err != nil {
		return err
	}
	return c.addConsumer(ctx, at, startingAt(b.Start, jetstream.ConsumerConfig{
		Durable: at.consumer, Description: "Holdfast: the position of " + s.String() + " during a takeover",
		FilterSubject: b.Push.FilterSubject, FilterSubjects: b.Push.FilterSubjects, AckPolicy: jetstream.AckExplicitPolicy,
		Metadata: map[string]string{bookmarkKey: jsonText(b)},
	}))
}

// checkNoTakeover refuses to let the missing consumer s start anew while a bookmark has its position.
func (c *conn) checkNoTakeover(ctx context.Context, s source) error {
	_, found, err := c.readBookmark(ctx, s)
	switch {
	case found:
		return &consumerStateError{source: s, state: "is missing, because its takeover is incomplete; run: holdfast takeover " + s.String()}
	case errors.Is(err, broker.ErrPermission): // a service may be limited to its own consumer
		return nil
	}
	return err
}

// addConsumer creates a push or pull consumer, and never updates one.
func (c *conn) addConsumer(ctx context.Context, at source, cfg jetstream.ConsumerConfig) error {
	subject := "CONSUMER.CREATE." + at.stream + "." + at.consumer
	if cfg.FilterSubject != "" {
		subject += "." + cfg.FilterSubject
	}
	_, err := request(ctx, c, "make consumer "+at.String(), subject, func(ctx context.Context) (any, error) {
		if isPush(cfg) {
			return c.js.CreatePushConsumer(ctx, at.stream, cfg)
		}
		return c.js.CreateConsumer(ctx, at.stream, cfg)
	})
	return err
}

// removeConsumer deletes a consumer if it exists.
func (c *conn) removeConsumer(ctx context.Context, at source) error {
	_, err := request(ctx, c, "delete consumer "+at.String(), "CONSUMER.DELETE."+at.stream+"."+at.consumer, func(ctx context.Context) (struct{}, error) {
		return struct{}{}, c.js.DeleteConsumer(ctx, at.stream, at.consumer)
	})
	if errors.Is(err, broker.ErrMissing) {
		return nil
	}
	return err
}
