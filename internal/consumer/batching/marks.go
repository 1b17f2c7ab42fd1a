package batching

// An error that a batch handler returns also rolls its transaction back, so it cannot mean that some messages are done.
// The handler marks the failed ones instead (holdfast.Fail), and returns nil. A mark that went astray would acknowledge
// a failed message. So a mark finds its call by the context or by the message, and one that fits no message fails the
// whole call.

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"

	"github.com/holdfast-mq/holdfast/broker"
)

// Marks has the messages that one call of a handler has marked as failed. It is safe for concurrent use.
type Marks struct {
	Batch []*broker.Message // never the handler's own slice, which it may reorder
	Inbox *InboxLog         // of the same call, or nil

	mu        sync.Mutex
	failed    map[int]error // by the index in Batch
	foreign   error         // of a mark on a message that is not in Batch
	succeeded bool          // the handler has returned nil, so a further mark is too late
}

type (
	// MarksKey is the key of a context's [Marks].
	MarksKey    struct{}
	listenerKey struct{}
)

// marksByMessage leads from a *broker.Message to the *Marks of its call, for code that has a context of its own, such
// as the callback of a bulk client.
var marksByMessage sync.Map

// Call calls handler with the batch, and collects its marks.
func (k *Marks) Call(ctx context.Context, handler func(context.Context, []*broker.Message) error) Result {
	for _, m := range k.Batch {
		marksByMessage.LoadOrStore(m, k)
	}
	defer func() {
		for _, m := range k.Batch {
			marksByMessage.CompareAndDelete(m, k)
		}
	}()
	return k.End(handler(context.WithValue(ctx, MarksKey{}, k), slices.Clone(k.Batch)))
}

// Result is what one call of a handler says about its messages.
type Result struct {
	Failed map[int]error // the errors of single messages, by their index
	Err    error         // if it is not nil, no message is done

	// RolledBack is set if Err says no more than that the errors in Failed have undone the work for all messages.
	RolledBack bool
}

// End returns the result of a call whose handler has returned err.
func (k *Marks) End(err error) Result {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.succeeded = err == nil
	if err == nil {
		return Result{Failed: maps.Clone(k.failed), Err: k.foreign}
	}
	// If the error is wrapped, the one around it may have a verdict for all.
	if rolledBack, ok := err.(RolledBack); ok { //nolint:errorlint // see above
		if failed, complete := k.byIndex(rolledBack); complete {
			return Result{Failed: failed, Err: err, RolledBack: true}
		}
	}
	return Result{Failed: maps.Clone(k.failed), Err: err}
}

func (k *Marks) byIndex(rolledBack RolledBack) (failed map[int]error, complete bool) {
	failed = make(map[int]error, len(rolledBack))
	for _, failure := range rolledBack {
		i := k.index(failure.Message)
		if i < 0 {
			return nil, false
		}
		failed[i] = failure.Err
	}
	return failed, true
}

// index returns the position of m in the batch, or -1. Middleware may pass copies on, so an id that only one message has
// counts too.
func (k *Marks) index(m *broker.Message) int {
	if i := slices.Index(k.Batch, m); i >= 0 || m == nil || m.ID == "" {
		return i
	}
	hasID := func(other *broker.Message) bool { return other.ID == m.ID }
	i := slices.IndexFunc(k.Batch, hasID)
	if slices.ContainsFunc(k.Batch[i+1:], hasID) {
		return -1
	}
	return i
}

// Fail is holdfast.Fail.
func Fail(ctx context.Context, m *broker.Message, err error) {
	if err == nil {
		return
	}
	if listen, ok := ctx.Value(listenerKey{}).(func(error)); ok {
		listen(err)
	}
	if k := marksOf(ctx, m); k != nil && k.add(m, err) {
		return
	}
	if m == nil {
		m = new(broker.Message)
	}
	// The log leaves err out, since nothing here knows whether the message has secrets.
	slog.ErrorContext(ctx, "holdfast: Fail has no effect, because no running handler has this message. "+
		"Wait for all work before the handler returns. In a test, call the handler through BatchHandler.Results",
		"queue", m.Origin.Queue, "message_id", m.ID)
}

// marksOf returns the marks of the call that has m, or else those of ctx, or nil.
func marksOf(ctx context.Context, m *broker.Message) *Marks {
	own, _ := ctx.Value(MarksKey{}).(*Marks)
	if own != nil && slices.Contains(own.Batch, m) {
		return own
	}
	if k := running(m); k != nil {
		return k
	}
	return own
}

func running(m *broker.Message) *Marks {
	found, _ := marksByMessage.Load(m)
	k, _ := found.(*Marks)
	return k
}

// add keeps the first mark of a message. It returns false if the message already counts as done.
func (k *Marks) add(m *broker.Message, err error) (inTime bool) {
	i := k.index(m)
	if i < 0 { // the verdict of err is meant for some other message, so only its text is kept
		err = fmt.Errorf("holdfast.Fail was given a message that is not of this batch: %s", fmt.Sprint(err))
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	switch {
	case i < 0:
		k.foreign = err
	case k.failed[i] != nil:
		return true
	case k.failed == nil:
		k.failed = map[int]error{i: err}
	default:
		k.failed[i] = err
	}
	return !k.succeeded
}

// EnsureMarks returns a context that carries the marks of the call that has batch. Outside a handler's call, it makes
// new ones.
func EnsureMarks(ctx context.Context, batch []*broker.Message) context.Context {
	var k *Marks
	if len(batch) > 0 {
		k = marksOf(ctx, batch[0])
	}
	if k == nil {
		k = &Marks{Batch: slices.Clone(batch)}
	}
	return context.WithValue(ctx, MarksKey{}, k)
}

// MarksAmong returns the marks of these messages as a [RolledBack], or the error of a mark that fits no message, or nil.
// ctx must come from [EnsureMarks].
func MarksAmong(ctx context.Context, messages ...*broker.Message) error {
	k, _ := ctx.Value(MarksKey{}).(*Marks)
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.foreign != nil || len(k.failed) == 0 {
		return k.foreign
	}
	var marked RolledBack
	for _, m := range messages {
		if err := k.failed[k.index(m)]; err != nil {
			marked = append(marked, Failure{m, err})
		}
	}
	if marked == nil {
		return nil
	}
	return marked
}

// MarkAsError calls fn, and returns its error, or else the first mark that it has made with its context.
func MarkAsError(ctx context.Context, fn func(context.Context) error) error {
	marked := make(chan error, 1)
	err := fn(context.WithValue(ctx, listenerKey{}, func(err error) {
		select {
		case marked <- err:
		default:
		}
	}))
	if err == nil && len(marked) > 0 {
		return <-marked
	}
	return err
}
