package sift

// A scan shows each message of a queue to a callback, Run.Pick, whose action says whether to keep it, drop it, copy it
// elsewhere or reply to it. Here, a move is an action that ends with the removal of the original. The scan begins each
// move and goes on, while another goroutine waits for the confirmations, and removes the originals in batches.

import (
	"cmp"
	"context"
	"errors"
	"sync"

	"github.com/holdfast-mq/holdfast/broker"
)

// Message is a driver's handle for the message that a scan has reached.
type Message interface {
	// Begin sends the copy or the reply that a asks for, after those that were begun before. For a drop it only checks
	// that the message can be removed. Unless confirm is nil, another goroutine calls it to wait until the copy is
	// confirmed and routed.
	Begin(ctx context.Context, a broker.Action) (confirm func() error, err error)
}

// ErrReplaced is no failure. [Message.Begin], or its confirm, returns it when the broker has stored the copy and
// removed the original in one step, or when the original reaches the copy's target by itself. Nothing is then left to
// remove.
var ErrReplaced = errors.New("the original went with its copy")

// Mover carries out the actions of a scan through a [Window], which bounds the moves in flight and batches them. It
// removes an original after its copy has arrived, and never before.
type Mover[M Message] struct {
	ctx    context.Context // never ends: an action that was picked is finished
	remove func(context.Context, []M) []error
	window *Window[move[M]]

	mu  sync.Mutex // guards err and run.Sum. Only Visit changes Sum.Seen, so its caller may read that without mu
	run *Run
	err error // ends the scan
}

type move[M any] struct {
	message M
	stored  *broker.Stored
	verb    broker.Verb
	confirm func() error // from Message.Begin; nil if there is nothing to wait for
}

// NewMover returns a mover that has at most maxCopied messages copied and not yet removed. remove takes messages out of
// their queue, and returns a result for each. It runs alongside the scan, one call at a time. Call [Mover.Finish]
// before reading r.Sum.
func NewMover[M Message](ctx context.Context, r *Run, maxCopied int, remove func(context.Context, []M) []error) *Mover[M] {
	v := &Mover[M]{ctx: context.WithoutCancel(ctx), remove: remove, run: r}
	v.window = NewWindow(maxCopied, v.finishBatch)
	return v
}

// Visit calls Pick for m, and begins the action on handle, the driver's form of m. It reports whether the scan is over.
func (v *Mover[M]) Visit(ctx context.Context, m *broker.Stored, handle M) (over bool) {
	if v.fail(ctx.Err()) { // the scan was cancelled, or has failed earlier
		return true
	}
	m.Position = v.run.Sum.Seen // its index in the scan
	a, err := v.run.Pick(ctx, m)
	v.mu.Lock()
	v.run.Sum.Seen++
	nothingMovedYet := v.run.Sum.Copied+v.run.Sum.Replied+v.run.Sum.Dropped == 0
	v.mu.Unlock()
	failed := v.fail(err)
	if failed || !removesOriginal(a.Verb) { // removesOriginal is false for keep and stop
		v.count(move[M]{}, nil) // the zero move counts as kept
	} else {
		v.begin(move[M]{message: handle, stored: m, verb: a.Verb}, a)
	}
	if nothingMovedYet {
		// Finish this move before the next. A user who may copy but not remove then gets one duplicate, not many.
		v.window.Wait()
	}
	failed = v.hasFailed()                                     // a move may have failed meanwhile
	return failed || a.Verb == broker.VerbStop || v.run.Full() // Full: the scan has reached its limit
}

// Finish waits for the moves in flight. It returns the error that has ended the scan, and readErr, the caller's own
// from reading the queue. They are joined only if there are both.
func (v *Mover[M]) Finish(readErr error) error {
	v.window.Wait()
	if v.err == nil || readErr == nil {
		return cmp.Or(v.err, readErr)
	}
	return errors.Join(v.err, readErr)
}

func (v *Mover[M]) hasFailed() bool { return v.fail(nil) }

// fail records err unless it is nil, and reports whether the scan has failed.
func (v *Mover[M]) fail(err error) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.err = cmp.Or(v.err, err)
	return v.err != nil
}

// begin starts a move, and hands it to the window unless it is over already. It blocks while the window is full.
func (v *Mover[M]) begin(m move[M], a broker.Action) {
	var err error
	m.confirm, err = m.message.Begin(v.ctx, a)
	if v.needsRemoval(m, err) {
		v.window.Add(m, len(m.stored.Message.Body))
	}
}

// finishBatch waits for the confirmations of a batch, and removes the originals whose copies have arrived or that need
// none.
func (v *Mover[M]) finishBatch(batch []move[M]) {
	var arrived []move[M]
	var originals []M
	for _, m := range batch {
		if m.confirm == nil || v.needsRemoval(m, m.confirm()) {
			arrived = append(arrived, m)
			originals = append(originals, m.message)
		}
	}
	if len(arrived) == 0 {
		return
	}
	for i, err := range v.remove(v.ctx, originals) {
		// If the copy has arrived, removalError keeps a failed removal from looking like a failed copy.
		v.count(arrived[i], removalError(err, arrived[i].verb))
	}
}

// needsRemoval takes the result of Message.Begin or of its confirm, and reports whether the move goes on to the removal
// of the original. If not, the move is over, and needsRemoval counts it.
func (v *Mover[M]) needsRemoval(m move[M], err error) bool {
	switch {
	case errors.Is(err, ErrReplaced):
		v.count(m, nil)
	case err != nil && m.verb == broker.VerbCopy:
		v.count(m, v.run.Options.OfCopy(err)) // OfCopy can limit a forbidden target's error to this message
	case err != nil: // of a reply or a drop
		v.count(m, err)
	}
	return err == nil
}

// count records the result of a move, and any error that ends the scan.
func (v *Mover[M]) count(m move[M], err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.err = cmp.Or(v.err, v.run.count(m.stored, m.verb, err)) // count returns nil unless err ends the scan
}
