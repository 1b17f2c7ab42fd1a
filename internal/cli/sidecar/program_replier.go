package sidecar

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/replyaddress"
)

// replyCheckTimeout keeps a broker that is away from delaying a program's start.
const replyCheckTimeout = 3 * time.Second

var errNoReplies = errors.New("requests beside events are answered only on RabbitMQ")

// Replier sends the replies of a [Program] on RabbitMQ. A settlement could carry only one, and only after a success.
// A nil Replier stands for the other brokers.
type Replier struct {
	outlets   broker.Outlets
	producer  *holdfast.Producer
	permitted atomic.Bool
}

// defaultExchange gives all callers one channel. A producer for each of their queues would open one for each.
type defaultExchange struct {
	broker.Publisher
	outlets broker.Outlets
}

func (d defaultExchange) OpenOutlet(ctx context.Context, _ string, notify func(broker.Notice)) (broker.Outlet, error) {
	return d.outlets.OpenOutlet(ctx, "", notify)
}

// NewReplier opens nothing before the first request. It returns nil if b has no outlets.
func NewReplier(b broker.Publisher) *Replier {
	outlets, has := b.(broker.Outlets)
	if !has {
		return nil
	}
	producer, _ := holdfast.NewProducer(defaultExchange{b, outlets}, holdfast.ProducerConfig{Exchange: "amq.default", Timeout: publishTimeout}) // these are valid
	return &Replier{outlets: outlets, producer: producer}
}

// Close leaves the broker open.
func (r *Replier) Close() {
	if r != nil {
		_ = r.producer.Close() // each reply has had its own result
	}
}

// Check returns why no reply can be sent. Only the broker's refusal counts, and not its absence.
func (r *Replier) Check() error {
	if r == nil {
		return errNoReplies
	}
	if r.permitted.Load() {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), replyCheckTimeout)
	defer cancel()
	outlet, err := r.outlets.OpenOutlet(ctx, "", nil)
	switch {
	case err == nil:
		r.permitted.Store(true)
		_ = outlet.Close(ctx) // it has sent nothing
	case errors.Is(err, broker.ErrPermission):
		return fmt.Errorf("replies cannot be sent: %w", err)
	}
	return nil
}

// checkAddress keeps the sender of a request from choosing any queue for its reply.
func checkAddress(address string, allowed []string) error {
	sub := broker.Subscription{ReplyTo: allowed}
	switch {
	case address == "":
		return errors.New("the request names no reply address")
	case !replyaddress.IsGenerated(address) && !sub.MayReplyTo(address):
		return fmt.Errorf("the request asks for its reply in queue %.200q: allow that address with the setting reply_to", address)
	}
	return nil
}

func (r *Replier) send(ctx context.Context, request *holdfast.Message, reply workerPublication) error {
	reply.CorrelationID = request.CorrelationID
	return r.producer.Publish(ctx, request.ReplyTo, reply.message(nil))
}
