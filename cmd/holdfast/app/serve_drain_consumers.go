package app

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/driver/management"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

const (
	// browseGrace is how long serve waits for another consumer of a queue to leave. A command that only browses the
	// queue, such as peek, is a consumer for a moment.
	browseGrace = 3 * time.Second

	// browsePoll is how often serve counts the consumers meanwhile.
	browsePoll = 500 * time.Millisecond
)

// errUnknownConsumer says that a queue has a consumer that may be a service, or another serve. In both cases, this
// serve can leave the queue to it for now.
var errUnknownConsumer = errors.New("the queue has another consumer")

// consumerWatch checks the other consumers of a queue that serve drains, which means moving its messages into the
// failure store. If a service consumes the queue, its messages are live work, and serve must not compete for them.
type consumerWatch struct {
	served *ServedBroker
	driver failures.Driver
	queue  string
	api    *management.Client // tells a service from another serve; only set for a dead-letter queue on RabbitMQ

	isDeadLetterQueue bool // the queue is not one of Holdfast's parked queues, so a service may begin to consume it at any time
	checksOff         bool // nothing is checked: the broker shows no consumers, or the queue is under unchecked_dead_letters
}

func (g *drainGuard) watchConsumers(queue string) *consumerWatch {
	b := g.served
	w := &consumerWatch{served: b, driver: g.driver, queue: queue, isDeadLetterQueue: b.isDeadLetters(queue), checksOff: containsQueue(b.Unchecked, queue)}
	if vhost := VHostOf(b.Config.URL); vhost != "" && w.isDeadLetterQueue {
		w.api, _ = management.New(management.Config{URL: b.Management, VHost: vhost}) // without the API, other consumers stay unknown
	}
	return w
}

// beforeAttach checks the queue before serve begins to consume it, and so expects no consumer.
func (w *consumerWatch) beforeAttach(ctx context.Context) error {
	const ownConsumers = 0
	return w.awaitOthers(ctx, ownConsumers)
}

// beforeBatch checks a dead-letter queue again while serve consumes it, and so expects one consumer.
func (w *consumerWatch) beforeBatch(ctx context.Context) error {
	if !w.isDeadLetterQueue {
		return nil
	}
	const ownConsumers = 1
	return w.awaitOthers(ctx, ownConsumers)
}

// awaitOthers repeats checkOthers until it passes, for up to browseGrace.
func (w *consumerWatch) awaitOthers(ctx context.Context, ownConsumers int) error {
	deadline := time.Now().Add(browseGrace)
	for {
		err := w.checkOthers(ctx, ownConsumers)
		if err == nil || time.Now().After(deadline) || !wait.Sleep(ctx, browsePoll) {
			return err
		}
	}
}

// awaitUnknownConsumer waits until an unknown consumer has gone, or has turned out to be a service or a serve. The
// random pause keeps two waiting serves from attaching at the same moment.
func (w *consumerWatch) awaitUnknownConsumer(ctx context.Context) error {
	for wait.Sleep(ctx, browsePoll+rand.N(browseGrace)) {
		if err := w.checkOthers(ctx, 0); !errors.Is(err, errUnknownConsumer) {
			return err
		}
	}
	return ctx.Err()
}

// checkOthers returns nil unless the queue has a consumer that may be a service. ownConsumers is how many of its
// consumers belong to this serve: 0 or 1.
func (w *consumerWatch) checkOthers(ctx context.Context, ownConsumers int) error {
	if w.checksOff {
		return nil
	}
	depth, _ := w.driver.Depth(ctx, w.queue) // the drain itself reports an error
	w.checksOff = depth.Blind                // this broker does not report consumers, so there is no use in asking again
	if depth.Blind || depth.Consumers <= ownConsumers {
		return nil
	}
	// A serve flags a queue as drained before it consumes it. The flag is read after the count, so without a flag, the
	// consumer that was counted cannot be a serve.
	flagged, err := w.driver.Drained(ctx, w.queue)
	cannotBeAServe := err == nil && !flagged
	if cannotBeAServe && ownConsumers == 0 {
		return w.refuse("somebody consumes it")
	}
	if !w.isDeadLetterQueue {
		return nil // the others are taken for serves, several of which may share a parked queue
	}
	return w.identify(ctx, depth.Consumers)
}

// identify asks the management API who the queue's consumers are. It returns nil if the API lists as many as the broker
// has counted, and each is a serve or a command of Holdfast.
func (w *consumerWatch) identify(ctx context.Context, consumers int) error {
	if w.api == nil {
		return errUnknownConsumer
	}
	ctx, cancel := context.WithTimeout(ctx, browseGrace)
	defer cancel()
	listed, _ := w.api.Consumers(ctx, VHostOf(w.served.Config.URL), w.queue) // without an answer they stay unknown
	isService := func(c management.Consumer) bool { return !c.Passing() }    // Passing: a serve or a command
	switch {
	case slices.ContainsFunc(listed, isService):
		return w.refuse("a service consumes it")
	case len(listed) < consumers:
		return errUnknownConsumer
	}
	return nil
}

// refuse returns the error for a queue with live work.
func (w *consumerWatch) refuse(why string) error {
	return checkQueueItself(queues.FailureQueue{Broker: w.served.Name, Name: w.queue, Live: why})
}
