package failures

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/message/envelope"
)

// mirroredQueue is one queue of a [Mirror]. It keeps the copies of that queue's messages in the temporary store up to
// date.
type mirroredQueue struct {
	Intake
	mirror *Mirror
	driver broker.Sifter
	logger *slog.Logger
	scanMu sync.Mutex // held during a scan, because two scans would hide messages from each other

	countedAt time.Time // when it was last counted; only the goroutine of [Mirror.readLoop] uses this

	mu    sync.Mutex
	state mirrorState
}

type mirrorState struct {
	MirrorQueue
	source         MirrorSource // from the last listing
	watchUntil     time.Time    // until then, the mirror polls the queue for changes after a replay
	removedAt      time.Time    // when a plan last took messages out of the queue
	lastReadFailed bool
	bytes          int // the size of its copies
}

func (s mirrorState) mayHaveLiveWork() bool { return s.source.Check != nil }

func (q *mirroredQueue) update(change func(*mirrorState)) {
	q.mu.Lock()
	defer q.mu.Unlock()
	change(&q.state)
}

func (q *mirroredQueue) snapshot() mirrorState {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.state
}

// extendWatch has [mirroredQueue.watchForFailedReplays] poll the queue for as long as a replay may wait for failures,
// in one step of its [Trial].
func (q *mirroredQueue) extendWatch() {
	q.update(func(s *mirrorState) { s.watchUntil = time.Now().Add(3 * outcomeTimeout) })
}

// watchForFailedReplays looks for replayed messages that have failed again, for a while after a replay. It reads the
// queue if that may have changed. Then it records that the queue is watched: only while it is does a [Trial] take the
// lack of failures for success. If a read has side effects, it does nothing.
func (q *mirroredQueue) watchForFailedReplays(ctx context.Context) {
	state := q.snapshot()
	if time.Now().After(state.watchUntil) {
		return
	}
	described, err := readcost.Inspect(ctx, q.driver, q.queue)
	if err != nil {
		return
	}
	if sideEffect, _ := state.source.sideEffect(ctx, described); sideEffect != "" {
		return
	}
	if described.Messages != state.Messages || described.Approximate || state.lastReadFailed {
		q.refresh(ctx, readRequest{})
	}
	if q.snapshot().lastReadFailed {
		return
	}
	// seen_at records that the queue is watched.
	_ = q.db.write(ctx, "reporting", func(t *tx) error { // if this fails, a trial only waits longer
		t.Exec(`UPDATE {places} SET seen_at = $1 WHERE id = $2`, microsOf(t.Now), q.queueID)
		return nil
	})
}

// sideEffect says, for people, what browsing the queue does to it, and whether a person must accept that first.
func (s MirrorSource) sideEffect(ctx context.Context, q readcost.Queue) (text string, needsConsent bool) {
	kind := readcost.AnyQueue
	if s.Parked {
		kind = readcost.OwnQueue
	}
	var effects []string
	if q.Consumers > 0 && !s.Parked {
		effects = append(effects, "somebody consumes it, and browsing takes its messages away for a moment")
		needsConsent = true
	}
	cost := q.Cost(ctx, kind)
	switch {
	case s.Free: // the driver's cost does not apply: see [MirrorSource].Free
	case cost.NeedsConsent():
		effects = append(effects, cost.WithRemedy(cost.Warning()))
		needsConsent = true
	case cost.Warning() != "":
		effects = append(effects, cost.Warning())
	case cost.Effect != "" && q.Approximate: // on a broker that counts only approximately, each scan is slow
		effects = append(effects, cost.Effect)
	}
	return strings.Join(effects, "; "), needsConsent
}

// sideEffectKey names the setting that has a queue's side effect, for the plans that would scan it.
func sideEffectKey(queueID int64) string { return fmt.Sprint(failuredb.PrefixSideEffect, queueID) }

// withScanDigest returns m with a digest that is the same in every scan. The digest leaves out what a scan may change,
// such as the broker's delivery counts. Messages with equal digests are interchangeable.
func withScanDigest(m *broker.Stored) incomingMessage {
	stable := *m
	message := *m.Message
	message.Headers = maps.Clone(message.Headers)
	maps.DeleteFunc(message.Headers, func(name string, _ any) bool {
		return oneOf(name, "x-delivery-count", "x-acquired-count", "googclient_deliveryattempt", "x-amqp-1.0-properties")
	})
	stable.Message = &message
	stable.Native = nil
	stable.Ref = ""
	message.Attempt = 0
	in := newIncomingMessage(&stable, envelope.Append(nil, &stable))
	in.Stored = m
	in.envelope = nil // it was that of the stripped message
	return in
}

// readAllowance is how much one read may copy.
type readAllowance struct{ messages, bytes int }

// roomFor returns how much a read of q may copy. Only the long-lived mirror of [Server.NewMirror] has limits, which all
// its queues share.
func (m *Mirror) roomFor(q *mirroredQueue) readAllowance {
	if !m.unattended {
		return readAllowance{math.MaxInt, math.MaxInt}
	}
	room := readAllowance{maxCopiedMessages, maxCopiedBytes}
	for _, other := range m.allQueues() {
		if s := other.snapshot(); other != q {
			room.messages -= s.Read
			room.bytes -= s.bytes
		}
	}
	return room
}

// copySize estimates the bytes that a stored copy of m takes. It includes the headers, which may have a stack trace.
func copySize(m *broker.Stored) int {
	size := len(m.Message.Body)
	for name, value := range m.Message.Headers {
		switch value := value.(type) {
		case string:
			size += len(name) + len(value)
		case []byte:
			size += len(name) + len(value)
		default:
			size += len(name) + len(fmt.Sprint(value))
		}
	}
	return size
}
