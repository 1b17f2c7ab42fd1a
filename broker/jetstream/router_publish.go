package jetstream

// This section sends a copy on the route that was chosen, and caches the configuration of the users' streams.

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// configInterval is how long the router caches the configuration of a stream.
const configInterval = time.Second

// targetStream is what a router knows about a stream that gets its copies.
type targetStream struct {
	config    jetstream.StreamConfig
	checkedAt time.Time
}

// publish sends m after the earlier copies, and returns a function that waits for its PubAck. A large message for a
// queue may be split into parts, because Holdfast's own sessions read it, and can join them.
func (r *router) publish(ctx context.Context, m outgoing, queue, stream string) (outcome func() error) {
	list := []outgoing{m}
	if at, ok := parseQueueRef(queue); ok {
		list = r.broker.names.splitIntoParts(m, at.source, stream, r.conn.nc.MaxPayload())
	} else {
		r.conn.subjects.omitStreamCheck(m, stream)
	}
	outcome = sync.OnceValue(r.conn.publishAsync(ctx, list, stream))
	// In three cases, wait now. The next copy would overtake one that is sent in parts. Many large copies would
	// overfill the stream's input buffer. And a work stream with a size limit takes one copy at a time, so the next
	// would use up its timeout while it waits.
	if len(list) > 1 || len(m.Data) > largeCopy || r.conn.limit.covers(stream) {
		_ = outcome() // it is memoized, so the caller gets the same result
	}
	return outcome
}

// checkNoTransform refuses a copy if the stream would confirm it, but store it under another subject. It also loads the
// stream's configuration into r.streams.
func (r *router) checkNoTransform(ctx context.Context, name, subject string) error {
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
