package jetstream

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// configInterval is how long copies rely on one look at the configuration of their stream.
const configInterval = time.Second

// targetStream is what a router knows about a stream that gets its copies.
type targetStream struct {
	config    jetstream.StreamConfig
	checkedAt time.Time
}

// publish sends m after the earlier copies. A message for a queue may go in parts: our own sessions read it.
func (r *router) publish(ctx context.Context, m outgoing, queue, stream string) (outcome func() error) {
	list := []outgoing{m}
	if at, ok := parseQueueRef(queue); ok {
		list = r.broker.names.splitIntoParts(m, at.source, stream, r.conn.nc.MaxPayload())
	} else {
		r.conn.subjects.omitStreamCheck(m, stream)
	}
	outcome = sync.OnceValue(r.conn.publishAsync(ctx, list, stream))
	// The next copy would overtake one in parts. For a limited work stream, it would spend its timeout in a line.
	if len(list) > 1 || len(m.Data) > largeCopy || r.conn.limit.covers(stream) {
		_ = outcome() // the caller gets it
	}
	return outcome
}

// checkOrigin reports a copy as unrouted if its stream would confirm it, and store it under another subject.
func (r *router) checkOrigin(ctx context.Context, name, subject string) error {
	if !r.streams[name].current() {
		stream, err := r.conn.stream(ctx, name)
		if err != nil {
			return err
		}
		if r.streams == nil {
			r.streams = map[string]*targetStream{}
		}
		r.streams[name] = &targetStream{config: stream.CachedInfo().Config, checkedAt: time.Now()}
	}
	if t := r.streams[name].config.SubjectTransform; t != nil && matches(cmp.Or(t.Source, ">"), subject) {
		return &unreachableError{fmt.Sprintf("stream %s would transform the subject %s again: replay the message to its queue, with a consumer of Holdfast", name, subject)}
	}
	return nil
}

func (t *targetStream) current() bool { return t != nil && time.Since(t.checkedAt) < configInterval }

// keepsAnySubject reports whether the stream is known to keep a message that no consumer wants.
func (t *targetStream) keepsAnySubject() bool {
	return t.current() && t.config.Retention != jetstream.InterestPolicy
}
