package app

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/doctor/management"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/queues"
)

const (
	// browseGrace is how long a consumer may be somebody who only looks, and browsePoll how often serve asks meanwhile.
	browseGrace = 3 * time.Second
	browsePoll  = 500 * time.Millisecond
)

// errUnknownConsumer says that a queue has a consumer that may be a service, or another serve. Either way it needs
// no second one.
var errUnknownConsumer = errors.New("the queue has another consumer")

// consumerWatch keeps serve from competing with a service for the messages of one queue.
type consumerWatch struct {
	served *ServedBroker
	driver failures.Driver
	queue  string
	api    *management.Client // nil without one

	deadLetters bool // it is not Holdfast's own, so a service may come back to it
	off         bool // the broker shows no consumers, or the queue is unchecked
}

func (g *drainGuard) watchConsumers(queue string) *consumerWatch {
	b := g.served
	w := &consumerWatch{served: b, driver: g.driver, queue: queue, deadLetters: b.isDeadLetters(queue), off: containsQueue(b.Unchecked, queue)}
	if vhost := VHostOf(b.Config.URL); vhost != "" && w.deadLetters {
		w.api, _ = management.New(management.Config{URL: b.Management, VHost: vhost}) // without it, the counts decide
	}
	return w
}

func (w *consumerWatch) beforeAttach(ctx context.Context) error { return w.awaitOthers(ctx, 0) }

func (w *consumerWatch) beforeBatch(ctx context.Context) error {
	if !w.deadLetters {
		return nil
	}
	return w.awaitOthers(ctx, 1)
}

// awaitOthers gives other consumers time to leave, because a command such as peek is one for a moment.
func (w *consumerWatch) awaitOthers(ctx context.Context, own int) error {
	deadline := time.Now().Add(browseGrace)
	for {
		err := w.look(ctx, own)
		if err == nil || time.Now().After(deadline) || !wait.Sleep(ctx, browsePoll) {
			return err
		}
	}
}

// standBy waits until an unknown consumer has gone, or has turned out to be a service or a serve. The jitter keeps two
// serves from coming back together.
func (w *consumerWatch) standBy(ctx context.Context) error {
	for wait.Sleep(ctx, browsePoll+rand.N(browseGrace)) {
		if err := w.look(ctx, 0); !errors.Is(err, errUnknownConsumer) {
			return err
		}
	}
	return ctx.Err()
}

// look returns nil unless the queue has a consumer that may be a service.
func (w *consumerWatch) look(ctx context.Context, own int) error {
	if w.off {
		return nil
	}
	depth, _ := w.driver.Depth(ctx, w.queue) // the drain itself reports an error
	w.off = depth.Blind
	if depth.Blind || depth.Consumers <= own {
		return nil
	}
	// A serve marks the queue before it consumes, so the mark is read last.
	if marked, err := w.driver.Drained(ctx, w.queue); err == nil && !marked && own == 0 {
		return w.refuse("somebody consumes it")
	}
	if !w.deadLetters {
		return nil
	}
	return w.identify(ctx, depth.Consumers)
}

func (w *consumerWatch) identify(ctx context.Context, consumers int) error {
	if w.api == nil {
		return errUnknownConsumer
	}
	ctx, cancel := context.WithTimeout(ctx, browseGrace)
	defer cancel()
	listed, _ := w.api.Consumers(ctx, VHostOf(w.served.Config.URL), w.queue) // without an answer they stay unknown
	switch {
	case slices.ContainsFunc(listed, func(c management.Consumer) bool { return !c.Passing() }):
		return w.refuse("a service consumes it")
	case len(listed) < consumers:
		return errUnknownConsumer
	}
	return nil
}

func (w *consumerWatch) refuse(why string) error {
	return checkIngest(queues.FailureQueue{Broker: w.served.Name, Name: w.queue, Live: why}, true)
}
