package rabbitmq

// This section gives each message in flight its result: from the broker's confirm or return, or after the channel was
// lost with messages in flight.

import (
	"errors"
	"slices"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

// handleConfirms reports the outcomes of confirmed publishes, oldest first.
func (p *publisher) handleConfirms() error {
	n := 0
	for ; n < len(p.unconfirmed); n++ {
		pending := &p.unconfirmed[n]
		select {
		case <-pending.confirm.Done():
		default:
			p.dropOldest(n)
			return nil
		}
		if !pending.confirm.Acked() && p.channel.ch.IsClosed() { // the client reports a lost confirm as a nack
			p.dropOldest(n)
			return p.handleChannelLoss()
		}
		// Its return, if there is one, came before its confirm.
		p.readReturns()
		pending.request.done(p.outcome(pending))
	}
	p.dropOldest(n)
	return nil
}

// handleChannelLoss handles a channel that closed with messages in flight. If one of them caused that, publishing goes
// on without it. It also remembers the size limit or the forbidden key that the close has revealed. An error ends the
// publisher.
func (p *publisher) handleChannelLoss() error {
	why, amqpErr := p.closedError(), p.channel.closeReason()
	var fault *faultError
	switch {
	case errors.As(why, &fault) && fault.singleMessage: // too large, or a forbidden key
		culprit := fault.lastMatch(p.unconfirmed)
		if culprit < 0 {
			return why
		}
		if !p.policy.mayResend() {
			p.failAsUnknown(culprit, why)
			culprit = 0 // the earlier ones are gone, so it is now the oldest
		}
		if fault.sizeLimit > 0 { // too large, rather than a forbidden key
			p.maxBodySize = fault.sizeLimit
		} else {
			p.keys.recordRefused(p.unconfirmed[culprit].request.topic(), why)
		}
		p.resend(culprit, why)
	case causedByPublish(amqpErr) && len(p.unconfirmed) == 0: // another publisher's message: just reconnect
		p.resend(noCulprit, nil)
	case causedByPublish(amqpErr) && p.policy.mayResend(): // any message in flight may be the cause
		p.resendOneByOne(amqpErr)
	case causedByPublish(amqpErr) && len(p.unconfirmed) == 1 && p.unconfirmed[0].request.sendAlone: // sent alone, so it gets the blame
		p.resend(0, &rejectedMessageError{amqpErr.Reason})
	default:
		return why
	}
	return nil
}

// failAsUnknown fails the n oldest publishes with an unknown outcome: the broker may have them, but their confirms are
// lost. The publish at index n must be the one that caused why.
func (p *publisher) failAsUnknown(n int, why error) {
	// Pass the culprit too, or unconfirmedOutcomes might blame an earlier message that resembles it.
	for i, outcome := range unconfirmedOutcomes(p.unconfirmed[:n+1], why)[:n] {
		p.unconfirmed[i].request.done(outcome)
	}
	p.dropOldest(n)
}

// resendOneByOne handles a channel or connection that the broker closed because of a message, without saying which. It
// retries each message in flight alone. One that fails again is retried with only Holdfast's headers if strip allows
// that, and refused if nothing helps. The loss of a shared connection may be another publisher's fault, so it first
// switches to a private one if the broker allows that.
func (p *publisher) resendOneByOne(amqpErr *amqp.Error) {
	first := p.unconfirmed[0].request
	culprit := noCulprit
	switch {
	case p.privateConn == nil && !p.mustShare && !isChannelError(amqpErr.Code): // the shared connection is lost
		p.privateConn = p.sharedConn.newPrivate()
	case first.sendAlone: // it has failed alone, so it gets the blame
		if strippedNow := first.strip(); !strippedNow {
			culprit = 0 // nothing is left to try
		}
	}
	for _, pending := range p.unconfirmed {
		pending.request.sendAlone = true
	}
	p.resend(culprit, &rejectedMessageError{amqpErr.Reason})
}

// noCulprit takes the place of an index into unconfirmed if no message is to blame.
const noCulprit = -1

// resend queues the messages in flight again, for a new channel. The one at index culprit, unless that is noCulprit,
// fails with why instead. The broker never read the messages after that one. Those before it may be stored twice.
func (p *publisher) resend(culprit int, why error) {
	again := make([]*publishRequest, len(p.unconfirmed))
	for i, pending := range p.unconfirmed {
		again[i] = pending.request
	}
	failCulprit := func(error) {}
	if culprit >= 0 {
		failCulprit = again[culprit].done
		again = slices.Delete(again, culprit, culprit+1)
	}
	p.todo = slices.Concat(again, p.todo[p.sent:])
	p.sent = 0
	p.dropOldest(len(p.unconfirmed))
	clear(p.returned)
	p.releaseChannel()
	p.wakeUp()
	failCulprit(why)
}

// outcome returns the result of a publish whose confirm has arrived, and updates what is known of the broker's limits.
func (p *publisher) outcome(pending *pendingConfirm) error {
	why, wasReturned := p.returned[pending.seq]
	switch {
	case wasReturned:
		delete(p.returned, pending.seq)
		return classified(optional.ErrNoSubscriber, "no queue took the copy for exchange %q with key %q: %s",
			pending.request.exchange, pending.request.key, why)
	case pending.confirm.Acked():
		if p.exceedsSizeLimit(pending.request) {
			p.maxBodySize = 0 // somebody has raised the limit
		}
		p.keys.recordAccepted(pending.request.topic())
		return nil
	}
	p.sawNack = true // neither returned nor acked: the broker has nacked it
	class := broker.ErrRefused
	if pending.request.exchange != "" { // an exchange may lead to several queues, and those that had room keep the message
		class = broker.ErrPartly
	}
	return classified(class, "the broker refused the copy for exchange %q with key %q: "+
		"a queue there is full or unavailable", pending.request.exchange, pending.request.key)
}

// readReturns records the returned messages that have arrived, by sequence number.
func (p *publisher) readReturns() {
	for {
		select {
		case r, ok := <-p.channel.returns:
			if !ok {
				return
			}
			if seq, ours := seqOf(r.Headers); ours && !p.isSpuriousReturn(&r) {
				p.returned[seq] = r.ReplyText
			}
		default:
			return
		}
	}
}

// isSpuriousReturn reports whether r is a reply that may have reached its caller all the same. Before version 4.2,
// RabbitMQ returns a reply to a direct reply-to address (a caller that waits without a queue) even if it delivered it.
func (p *publisher) isSpuriousReturn(r *amqp.Return) bool {
	return r.Exchange == "" && strings.HasPrefix(r.RoutingKey, directReplyTo+".") && p.channel.conn.server.returnsDeliveredReplies()
}

// dropOldest forgets the n oldest publishes, and restarts the confirm timeout for the rest.
func (p *publisher) dropOldest(n int) {
	for i := range n {
		p.unconfirmedBytes -= p.unconfirmed[i].size
	}
	p.unconfirmed = slices.Delete(p.unconfirmed, 0, n)
	p.setLarge(p.large && len(p.unconfirmed) > 0) // a large message is alone in flight, so it is done if none is left
	p.watchdog.reset(len(p.unconfirmed) > 0)
}

// releaseChannel closes the channel in the background.
func (p *publisher) releaseChannel() {
	p.watchdog.stop()
	p.setLarge(false)
	if p.channel != nil {
		p.sharedConn.closeChannelAsync(p.channel.conn, p.channel.ch)
		p.channel = nil
		p.sawNack = false
	}
}
