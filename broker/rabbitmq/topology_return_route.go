package rabbitmq

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
)

// A retry waits in a delay queue, from which the broker dead-letters it back to its source. If somebody deletes an
// exchange or a binding on that route, no publish fails: the retries end in the unrouted queue (names.Unrouted), or get
// stuck or lost. This file notices that, and declares the route again.
//
// The route is a return exchange (returnPath.exchange), the source's binding to it, and its alternate exchange. That
// one leads to the unrouted queue, and has the same name.

// returnRoute keeps one session's route declared.
type returnRoute struct {
	session      *session
	busy         sync.Mutex            // held during work in the background, and for good after stop
	unroutedSeen atomic.Int64          // the depth of the unrouted queue at the last check
	readOnly     atomic.Pointer[error] // the missing permission for which the session publishes no copies, or nil
}

// stop waits for the work in the background, which ends with the session: a repair, or the wait for a missing
// permission in [returnRoute.awaitPermission]. It keeps the lock, so that no more can start.
func (r *returnRoute) stop() { r.busy.Lock() }

// check runs repair, unless other work in the background is still running, and ends the session if it fails. It returns
// the session's error, if any. It waits no longer than ctx, but the repair goes on: that takes a dozen requests, and on
// a busy connection each answer queues behind a whole prefetch. Each request has its own timeout.
func (r *returnRoute) check(ctx context.Context) error {
	s := r.session
	if !r.busy.TryLock() {
		return s.Err()
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer r.busy.Unlock()
		if err := r.repair(s.ctx); err != nil && s.ctx.Err() == nil {
			s.end(err)
		}
	}()
	select {
	case <-done:
	case <-ctx.Done():
	}
	return s.Err()
}

// repair declares the route again if one of its exchanges or the unrouted queue is gone. AMQP cannot show whether a
// binding exists, so it infers a lost one from a changed number of unrouted copies. It then binds the source again, and
// warns.
//
// Binding at every check would write to the cluster's metadata each time, and would tell nobody of those copies.
func (r *returnRoute) repair(ctx context.Context) error {
	s := r.session
	// sharedChecks may return the recent answer to another session instead of asking. The text is the key for that.
	unrouted, err := s.conn.sharedChecks.check(ctx, r, "queue "+s.names.Unrouted(), func() (int, error) {
		q, err := pollQueue(ctx, s.conn, s.names.Unrouted())
		return q.Messages, err
	})
	if errors.Is(err, broker.ErrMissing) {
		return r.redeclare(ctx, fmt.Sprintf("queue %q", s.names.Unrouted()))
	}
	if gone := r.deletedExchange(ctx); gone != "" {
		return r.redeclare(ctx, fmt.Sprintf("exchange %q", gone))
	}
	if err != nil {
		return nil // all sources share that queue, so its trouble must not end their sessions
	}
	before := r.unroutedSeen.Swap(int64(unrouted))
	// Any change counts, even a fall: somebody may have removed more copies than have arrived.
	if before == int64(unrouted) || unrouted == 0 {
		return nil
	}
	if err := r.bindSource(ctx); err != nil {
		return err
	}
	s.notify(broker.Notice{Kind: broker.NoticeWarning, Text: fmt.Sprintf(
		"queue %q has messages that could not return to their queue (%d), because it was deleted or lost its binding to exchange %q, "+
			"or the broker has restarted; queue %q is bound now, and holdfast replay with --from brings back those that belong to it",
		s.names.Unrouted(), unrouted, s.returnPath.exchange(), s.sub.Queue)})
	return nil
}

// bindSource binds the source to each exchange through which its copies return.
func (r *returnRoute) bindSource(ctx context.Context) error {
	s := r.session
	d := &declarer{ctx: ctx, conn: s.conn}
	defer d.close()
	for _, b := range s.returnPath.topology().Bindings {
		if b.Destination != s.sub.Queue {
			continue
		}
		if err := d.bind(b); err != nil {
			return err
		}
	}
	return nil
}

// deletedExchange returns the name of an exchange on the route that is known to be gone, or "".
func (r *returnRoute) deletedExchange(ctx context.Context) string {
	s := r.session
	for _, name := range []string{s.returnPath.exchange(), s.names.Unrouted()} {
		_, err := s.conn.sharedChecks.check(ctx, r, "exchange "+name, func() (int, error) { return 0, pollExchange(ctx, s.conn, name) })
		switch {
		case errors.Is(err, broker.ErrMissing):
			return name
		case err != nil:
			return "" // the next check asks again
		}
	}
	return ""
}

// redeclare declares the route from the delay queues back to the source. deleted names what was missing, for the
// warning. Without the route, a delay queue still takes copies, and then drops them or keeps them where nobody sees
// them. If this fails the session ends, so that no more copies go that way.
func (r *returnRoute) redeclare(ctx context.Context, deleted string) error {
	s := r.session
	d := &declarer{layout: s.broker.layout(s.conn, s.sub), ctx: ctx, conn: s.conn}
	defer d.close()
	if err := d.declareTopology(s.returnPath.topology()); err != nil {
		return err
	}
	s.notify(broker.Notice{Kind: broker.NoticeWarning, Text: deleted + " was deleted, and is declared again; " +
		"retries that could not return meanwhile come late from quorum delay queues, and are lost from classic ones"})
	return nil
}

// A consumer whose permission to write or configure is revoked can still process healthy messages. So when it
// reconnects, its session opens read-only: it publishes no copies of failed messages, which wait unacknowledged until
// it may.

// permissionPollInterval is how often a read-only session asks whether its permission is back. The broker does not
// announce it.
const permissionPollInterval = 2 * time.Second

// mayOpenReadOnly reports whether a session should open although its declarations failed with err. It must have
// consumed before, and must not have to publish replies.
func mayOpenReadOnly(sub broker.Subscription, err error) bool {
	return sub.Reattach && !sub.Replies && errors.Is(err, broker.ErrPermission)
}

// beginReadOnly keeps the session from publishing, and retries the declarations of l in the background. Until they
// succeed, a copy in a delay queue may have no way back.
func (r *returnRoute) beginReadOnly(l layout, refusal error) {
	s := r.session
	err := classified(broker.ErrRefused, "failed messages wait until the permission is back: %s", unprefixedText(refusal))
	r.readOnly.Store(&err)
	s.notify(broker.Notice{Kind: broker.NoticeWarning, Text: unprefixedText(err)})
	if !r.busy.TryLock() {
		return // the session is over
	}
	go func() {
		defer r.busy.Unlock()
		r.awaitPermission(l)
	}()
}

func (r *returnRoute) awaitPermission(l layout) {
	s := r.session
	for wait.Sleep(s.ctx, permissionPollInterval) {
		found, err := s.broker.declareLayout(s.ctx, s.conn, l)
		if err == nil {
			r.endReadOnly(found)
			return
		}
		if !errors.Is(err, broker.ErrPermission) {
			s.end(err)
		}
	}
}

// endReadOnly lets the session publish again. If it has begun to consume, it also starts the return of held messages,
// which needs to publish.
func (r *returnRoute) endReadOnly(found declareResult) {
	s := r.session
	if s.hold != nil {
		s.hold.limited = found.holdLimited
	}
	r.readOnly.Store(nil)
	s.mu.Lock()
	consumed := s.consumerSeq > 0
	s.mu.Unlock()
	if s.hold != nil && consumed {
		s.hold.start()
	}
}

func (r *returnRoute) mayPublish() bool { return r.readOnly.Load() == nil }
