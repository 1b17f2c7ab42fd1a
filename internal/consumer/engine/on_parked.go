package engine

// The user's hook OnParked follows the broker's confirm, so nothing but this process remembers that it is due. Calls
// that waited in a queue would be lost when the grace period of a stop ends. So each starts at once, and if many are
// running, the consumer waits before it parks more.

import (
	"context"
	"errors"
	"runtime/debug"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
)

const (
	onParkedTimeout = time.Minute
	maxParkedHooks  = 16 // more can run, because copies that are on their way to the broker do not count yet
)

// onParkedPauses lie between the three tries of a hook that fails. They are short, because a stop waits for them, and so
// do further parks. The packages for Python and Node have the same.
var onParkedPauses = []time.Duration{time.Second, 2 * time.Second}

var errHookExited = errors.New("it has ended its goroutine instead of returning")

// parkedHooks counts the calls of OnParked that run, or wait for their next try.
type parkedHooks struct {
	mu      sync.Mutex
	running int
	room    chan struct{} // closed when fewer than maxParkedHooks run again; nil while that is so
}

func (h *parkedHooks) add(n int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.running += n
	if isFull := h.running >= maxParkedHooks; isFull && h.room == nil {
		h.room = make(chan struct{})
	} else if !isFull && h.room != nil {
		close(h.room)
		h.room = nil
	}
}

func (h *parkedHooks) state() (running int, room <-chan struct{}) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.running, h.room
}

// awaitRoomToPark delays a park while too many calls of OnParked run. Calls that ignore their timeout must not stop the
// consumer, so it waits no longer than that.
func (j *job) awaitRoomToPark() {
	s := j.session
	if j.decision.Fate != broker.FatePark {
		return
	}
	if _, room := s.consumer.parkedHooks.state(); room != nil {
		select {
		case <-room:
		case <-time.After(onParkedTimeout):
		case <-s.stopCtx.Done():
		case <-s.driver.Done():
		}
	}
}

// reportParked tells the sidecar's program and the user's hook of a message that the broker has confirmed as parked. It
// does not block.
func (j *job) reportParked() {
	if j.decision.Fate != broker.FatePark {
		return
	}
	c := j.session.consumer
	if c.cfg.Service.OnParked != nil {
		c.cfg.Service.OnParked(j.delivery.Message(), j.decision.Reason, j.err)
	}
	if c.cfg.OnParked != nil {
		c.parkedHooks.add(1)
		c.wg.Go(j.callOnParked) // so Run waits for it
	}
}

func (j *job) callOnParked() {
	c := j.session.consumer
	defer c.parkedHooks.add(-1)
	err := errHookExited // stays if the hook neither returns nor panics
	defer func() {
		if err != nil {
			ev := j.newEvent(EventWarning, 0, err)
			ev.Text = "OnParked has failed, and is not called again; the message is parked"
			c.emit(ev)
		}
	}()
	for try := 0; ; try++ {
		var isOutOfTime bool
		isOutOfTime, err = j.tryOnParked()
		isLastTry := isOutOfTime || try == len(onParkedPauses)
		if err == nil || isLastTry || !wait.Sleep(c.handlerCtx, onParkedPauses[try]) {
			return
		}
	}
}

func (j *job) tryOnParked() (isOutOfTime bool, err error) {
	c := j.session.consumer
	ctx, cancel := context.WithTimeout(c.handlerCtx, onParkedTimeout)
	defer cancel()
	defer func() {
		if v := recover(); v != nil {
			err = c.hooks.Panic(v, debug.Stack())
		}
		isOutOfTime = ctx.Err() != nil
	}()
	return false, c.cfg.OnParked(ctx, j.delivery.Message(), j.decision.Reason, j.err)
}
