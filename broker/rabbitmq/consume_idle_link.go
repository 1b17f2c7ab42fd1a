package rabbitmq

import (
	"context"
	"time"
)

// idleLinkTimeout is short because acknowledgements wait meanwhile.
const idleLinkTimeout = 2 * time.Second

// needsIdleLink is true from RabbitMQ 4.0 to 4.2. There every consumer over AMQP 0.9.1 takes a message, and to give
// it back counts against a quorum queue's delivery limit.
func (s serverVersion) needsIdleLink() bool { return !s.supportsZeroCredit() && !s.nackIsFree() }

// attachIdleLink starts and ends a consumer over AMQP 1.0, which takes nothing because it gives no credit. A quorum
// queue answers it only after all earlier requests.
func (s *session) attachIdleLink(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, idleLinkTimeout)
	defer cancel()
	link, err := s.conns.consume.openAMQP10Receiver(ctx, s.sub.Queue)
	if err != nil {
		return err
	}
	return link.Close()
}

// awaitTriggeredDeliveries waits until the queue has answered the latest acknowledgements with further deliveries. The
// caller holds the acker's write lock. Without AMQP 1.0, those in transit cost a delivery.
func (s *session) awaitTriggeredDeliveries(ctx context.Context) {
	if deadline, has := ctx.Deadline(); has { // the cancel needs its time too
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)/2)
		defer cancel()
	}
	if time.Since(s.acks.lastWrite) > ackBurstReset {
		return
	}
	if s.attachIdleLink(ctx) == nil && s.acks.inBurst() {
		_ = s.attachIdleLink(ctx) // for the acknowledgements that the channel had kept back
	}
}
