package rabbitmq

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/rabbitmq/internal/wire"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

// All of the driver's publishing goes through a publisher. It keeps a window of messages in flight on one channel, and
// reports an outcome for each: stored, unrouted, refused, not sent, or unknown.
//
// RabbitMQ answers some messages by closing the channel or the connection, without saying which one it was. The
// confirms of all messages in flight are then lost. So the publisher sends a risky message alone, and after a close its
// [errorPolicy] decides whether to send the others again. Publishers share a connection, but one of them may move to a
// private connection, so that its messages and those of the others cannot harm each other. Start reading at loop.

const (
	// confirmWindow is how many publishes may wait for their confirm, and confirmWindowBytes their total size, which
	// the last one may exceed. That size stays well below the 3.8 MB or so at which a write hangs, if the broker has
	// stopped reading (blocks the connection) during a memory or disk alarm.
	confirmWindow      = 512
	confirmWindowBytes = 512 << 10

	// stopGrace is how long a stopped publisher may take to end before its connection is dropped. Without a limit, a
	// write to a blocked connection would hang for as long as the block.
	stopGrace = 500 * time.Millisecond
)

// publishRequest is one message to publish.
type publishRequest struct {
	exchange, key string
	msg           amqp.Publishing // the publisher changes its headers, so they must not be shared
	size          int             // of body and headers; 0 where it was not counted yet

	sendAlone bool // the broker may reject it, so send it with nothing else in flight
	stripped  bool // strip has packed its properties and foreign headers into one header, after a rejection

	// done is called with the outcome, once: nil for stored (confirmed and routed), an error of class ErrUnrouted,
	// ErrRefused, ErrUnknown or ErrClosed, or the [faultError] that this message has caused. It must not block.
	done func(error)
}

func (req *publishRequest) topic() topicKey { return topicKey{req.exchange, req.key} }

// byteSize returns the size of body and headers, as counted at the first call.
func (req *publishRequest) byteSize() int {
	if req.size == 0 {
		req.size = len(req.msg.Body) + wire.TableSize(req.msg.Headers)
	}
	return req.size
}

// publisher publishes confirmed, mandatory messages in a pipeline. The broker returns an unroutable message and then
// confirms it all the same. So one goroutine reads both, and always sees a return before its confirm; with separate
// readers, a quarter of the returns came too late.
type publisher struct {
	sharedConn *lazyConn
	policy     errorPolicy
	notify     func(broker.Notice)
	onFailure  func(error) // called once, if the publisher ends by itself
	failOnce   sync.Once

	ctx         context.Context
	cancel      context.CancelCauseFunc // stop passes nil, which stopCause does not take for a failure
	wake        chan struct{}
	exited      chan struct{} // closed when run has returned
	watchdog    *watchdog     // times the confirms; paused while the broker blocks the connection
	wrote       atomic.Bool   // it has tried to send something, so its owner cannot assume that nothing was stored
	conn        atomic.Pointer[conn]
	privateConn *lazyConn // belongs to run; replaces sharedConn after a fault that another publisher may have caused
	mustShare   bool      // belongs to run; the broker grants no private connection

	mu     sync.Mutex
	queue  []*publishRequest
	closed bool // no more requests are accepted

	// The remaining fields are owned by the run goroutine.
	blockListener    *blockListener
	channel          *publishChannel
	todo             []*publishRequest // taken over from queue
	sent             int               // the index of the next request in todo
	unconfirmed      []pendingConfirm  // oldest first
	unconfirmedBytes int
	seq              int64            // the number of the last publish; a header has it, to match a returned message
	returned         map[int64]string // the broker's reason for each returned message, by that number
	large            bool             // a message above confirmWindowBytes is in flight; see setLarge
	sawNack          bool             // the broker has nacked a message on this channel
	maxBodySize      int              // the body size limit that the broker last reported, or 0
	keys             keyPermissions   // the routing keys that the broker's topic permissions have refused
	abandoned        int              // how many requests had no outcome at the end; read it after exited is closed
}

// pendingConfirm is a publish whose confirm has not come.
type pendingConfirm struct {
	request *publishRequest
	seq     int64
	size    int
	confirm confirmation
}

// newPublisher returns a publisher that connects at its first request. The caller must start run.
func newPublisher(ctx context.Context, shared *lazyConn, policy errorPolicy, notify func(broker.Notice), onFailure func(error)) *publisher {
	p := &publisher{
		sharedConn: shared, policy: policy, notify: notify, onFailure: onFailure,
		wake: make(chan struct{}, 1), exited: make(chan struct{}), returned: map[int64]string{}, keys: newKeyPermissions(),
	}
	p.ctx, p.cancel = context.WithCancelCause(ctx)
	p.watchdog = newWatchdog(shared.conf.ConfirmTimeout, p.onConfirmTimeout)
	p.blockListener = &blockListener{onChange: p.onBlocked}
	context.AfterFunc(p.ctx, p.dropIfStuck)
	return p
}

// onConfirmTimeout is called when no confirm has come in time. It waits longer, a limited number of times, if the
// confirm may be queued behind a large message, ours or another publisher's.
func (p *publisher) onConfirmTimeout() {
	if c := p.conn.Load(); c != nil && c.sendingLarge() {
		if extended := p.watchdog.extend(); extended {
			return
		}
	}
	p.policy.onConfirmTimeout(p)
}

// setLarge tells the connection whether a message of ours above confirmWindowBytes is on its way, so that all who wait
// for an answer there allow for more time. A bool is enough, because such a message is sent alone.
func (p *publisher) setLarge(large bool) {
	switch {
	case large && !p.large:
		p.channel.conn.largePublishes.Add(1)
	case !large && p.large:
		p.channel.conn.largePublishes.Add(-1)
	}
	p.large = large
}

// publish queues req, and never blocks. Callers limit how many requests wait; a consumer does so with its prefetch.
func (p *publisher) publish(req *publishRequest) {
	p.mu.Lock()
	closed := p.closed
	if !closed {
		p.queue = append(p.queue, req)
	}
	p.mu.Unlock()
	if closed {
		req.done(broker.ErrClosed)
		return
	}
	p.wakeUp()
}

func (p *publisher) wakeUp() {
	select {
	case p.wake <- struct{}{}:
	default:
	}
}

// finish refuses new requests, and ends run once all earlier ones have an outcome.
func (p *publisher) finish() {
	p.mu.Lock()
	p.closed = true
	p.mu.Unlock()
	p.wakeUp()
}

// finished reports whether there is nothing left to do.
func (p *publisher) finished() bool {
	if len(p.unconfirmed) > 0 || p.next() != nil {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.closed
}

// stop ends run. Unconfirmed requests get ErrUnknown, and unpublished ones ErrClosed.
func (p *publisher) stop() {
	p.cancel(nil)
	<-p.exited
}

// dropIfStuck is called when the publisher's context ends. If a write hangs on a blocked connection,
// it drops the connection: nobody else can publish on it either.
func (p *publisher) dropIfStuck() {
	late := time.NewTimer(stopGrace)
	defer late.Stop()
	select {
	case <-p.exited:
	case <-late.C:
		if c := p.conn.Load(); c != nil {
			c.drop(classified(broker.ErrUnknown, "a message could not be written to %s before the publisher stopped", c.endpoint))
		}
	}
}

// fail reports err to the owner before any request gets its outcome, because those errors are only consequences.
func (p *publisher) fail(err error) { p.failOnce.Do(func() { p.onFailure(err) }) }

// isBlocked reports whether the broker blocks the publisher's connection, as during a memory or disk alarm.
func (p *publisher) isBlocked() bool { return p.watchdog.isPaused() }

// onBlocked is called when the broker blocks or unblocks the connection.
func (p *publisher) onBlocked(blocked bool, reason string) {
	if blocked == p.isBlocked() {
		return
	}
	p.watchdog.pause(blocked)
	if blocked {
		p.notify(broker.Notice{Kind: broker.NoticeBlocked, Text: reason})
		return
	}
	p.notify(broker.Notice{Kind: broker.NoticeUnblocked})
	p.wakeUp()
}

// run publishes until the publisher is stopped, finished or fails. It then gives every remaining request its outcome.
func (p *publisher) run() {
	defer close(p.exited)
	err := p.loop()
	if errors.Is(err, context.Canceled) { // the context ended while it was connecting
		err = p.stopCause()
	}
	p.mu.Lock()
	p.closed = true
	waiting := p.queue
	p.queue = nil
	p.mu.Unlock()
	if err != nil {
		p.fail(err)
	}
	for i, outcome := range unconfirmedOutcomes(p.unconfirmed, err) {
		p.unconfirmed[i].request.done(outcome)
	}
	unsent := slices.Concat(p.todo[p.sent:], waiting)
	for _, req := range unsent {
		req.done(broker.ErrClosed)
	}
	p.abandoned = len(p.unconfirmed) + len(unsent)
	p.releaseChannel()
	if c := p.conn.Load(); c != nil {
		c.removeBlockListener(p.blockListener)
	}
	if p.privateConn != nil {
		p.sharedConn.closePrivate(p.privateConn)
	}
}

// stopCause is why the context has ended; nil where that was asked for.
func (p *publisher) stopCause() error {
	if why := context.Cause(p.ctx); !errors.Is(why, context.Canceled) {
		return why
	}
	return nil
}

// loop sends requests and handles their confirms. It returns nil when it was stopped or is finished, and otherwise what
// went wrong.
func (p *publisher) loop() error {
	for {
		if err := p.send(); err != nil {
			return err
		}
		if p.finished() {
			return nil
		}
		var confirmed <-chan struct{}
		if len(p.unconfirmed) > 0 {
			confirmed = p.unconfirmed[0].confirm.Done()
		}
		select {
		case <-p.wake:
		case <-confirmed:
			if err := p.handleConfirms(); err != nil {
				return err
			}
		case <-p.lostWhileBlocked():
			p.onBlocked(false, "") // the block has ended with its connection
		case <-p.ctx.Done():
			return p.stopCause()
		}
	}
}

// lostWhileBlocked returns a channel that is closed if the connection is lost while it is blocked, because no unblock
// notice comes then. It returns nil while the connection is not blocked.
func (p *publisher) lostWhileBlocked() <-chan struct{} {
	if c := p.conn.Load(); c != nil && p.isBlocked() {
		return c.dead
	}
	return nil
}

// send publishes the waiting requests, as far as the window and the broker allow. It corks the socket (holds writes
// back), so that their frames leave in few writes. Opening a channel needs an answer from the broker, so that happens
// before corking.
func (p *publisher) send() error {
	if !p.windowOpen() || p.next() == nil {
		return nil
	}
	p.usePrivateConnIfRisky()
	if ready, err := p.ensureChannel(); !ready {
		return err
	}
	c := p.channel.conn
	c.sock.Cork()
	err := p.sendBatch()
	if writeErr := c.sock.Uncork(); writeErr != nil && err == nil {
		// The broker may have said why before it closed the socket. If so, that reason stands instead of writeErr.
		c.awaitCloseReason()
		c.drop(lostError(c.endpoint, &amqp.Error{Reason: writeErr.Error()}))
		err = p.handleChannelLoss()
	}
	return err
}

// closedError is the reason that the channel is closed, as the policy explains it.
func (p *publisher) closedError() error { return p.channel.closedError(p.policy.classifyClose) }

// sendBatch publishes one after the other, and waits for nothing but the socket.
func (p *publisher) sendBatch() error {
	for p.windowOpen() && !p.isBlocked() {
		req := p.next()
		if req == nil {
			return nil
		}
		if why := p.keys.refusal(req.topic()); why != nil {
			p.pop()
			req.done(why)
			continue
		}
		if !p.canSendNow(req) {
			return nil
		}
		p.wrote.Store(true)
		err := p.sendOne(req)
		if errors.Is(err, amqp.ErrClosed) && len(p.unconfirmed) > 0 {
			return nil // req stays queued, and handleConfirms finds out why the channel closed
		}
		if err != nil && p.canRetryOnNewConn(err) {
			return nil // req stays queued
		}
		p.pop()
		if err != nil {
			return p.failUnsent(req, err)
		}
	}
	return nil
}

// canRetryOnNewConn reports whether a request whose write failed with err should stay queued for the next connection.
// That is so if the broker closed the whole connection because of some message, perhaps another publisher's, and either
// this message was certainly not sent or the policy allows a resend. If the answer is yes and nothing is in flight, it
// also releases the channel and wakes the loop.
func (p *publisher) canRetryOnNewConn(err error) bool {
	maybeSent := !errors.Is(err, amqp.ErrClosed) // after ErrClosed, no whole message was sent
	if !p.policy.mayResend() && maybeSent {
		return false
	}
	if amqpErr := p.channel.awaitCloseReason(); amqpErr != nil && amqpErr.Server && isChannelError(amqpErr.Code) {
		return false // the broker closed only the channel
	}
	p.channel.conn.awaitCloseReason()
	if !causedByPublish(p.channel.conn.closeReason()) {
		return false
	}
	if len(p.unconfirmed) == 0 { // otherwise their confirms fail, and handleChannelLoss finds out whose fault it was
		p.releaseChannel()
		p.wakeUp()
	}
	return true
}

// windowOpen reports whether one more message may be published. It is false while a confirm waits to be handled, so
// that the loop does that first and makes room.
func (p *publisher) windowOpen() bool {
	return len(p.unconfirmed) < p.policy.maxUnconfirmed() && p.unconfirmedBytes < confirmWindowBytes && !p.confirmReady()
}

// canSendNow reports whether req may be sent now. A message that may close the channel waits until nothing else is in
// flight, so that no other confirm is lost with it. That includes a large one, which may exceed the broker's size
// limit.
func (p *publisher) canSendNow(req *publishRequest) bool {
	if len(p.unconfirmed) == 0 {
		return true
	}
	mustGoAlone := p.keys.mayBeRefused(req.topic()) || req.sendAlone
	// If a sendAlone request is in flight, it is the oldest, and nothing may follow it before its confirm.
	if mustGoAlone || p.unconfirmed[0].request.sendAlone {
		return false
	}
	return req.byteSize() <= confirmWindowBytes && !p.exceedsSizeLimit(req)
}

// exceedsSizeLimit reports whether req exceeds the size limit that the broker last reported.
func (p *publisher) exceedsSizeLimit(req *publishRequest) bool {
	return p.maxBodySize > 0 && len(req.msg.Body) > p.maxBodySize
}

// confirmReady reports whether the oldest publish has a confirm that was not handled yet.
func (p *publisher) confirmReady() bool {
	if len(p.unconfirmed) == 0 {
		return false
	}
	select {
	case <-p.unconfirmed[0].confirm.Done():
		return true
	default:
		return false
	}
}

// next is the oldest request that was not sent yet, or nil. It takes over the whole queue at once, so
// that it does not hold up callers for each request.
func (p *publisher) next() *publishRequest {
	if p.sent == len(p.todo) {
		p.mu.Lock()
		p.todo, p.queue = p.queue, p.todo[:0]
		p.mu.Unlock()
		p.sent = 0
	}
	if len(p.todo) == 0 {
		return nil
	}
	return p.todo[p.sent]
}

// pop removes the request that next has returned.
func (p *publisher) pop() {
	p.todo[p.sent] = nil
	p.sent++
}

// ensureChannel opens a channel if necessary, and reports whether the broker lets us publish. While the connection is
// blocked it opens none, since that would hang.
//
// With nothing in flight, it replaces a channel that was lost. It also replaces one on which a message was nacked,
// because RabbitMQ 3 goes on refusing that channel even after the quorum queue's length limit is gone.
func (p *publisher) ensureChannel() (bool, error) {
	if p.channelIsStale() && len(p.unconfirmed) == 0 {
		if err := p.channel.channelOnlyError(p.policy.classifyClose); err != nil {
			return false, err // the broker closed only the channel, for a reason that the owner must hear
		}
		p.releaseChannel()
	}
	if p.channel != nil {
		return !p.isBlocked(), nil
	}
	c, err := p.connect()
	lostConn := err != nil && c != nil && c.IsClosed()
	// Another publisher's message may have ended the shared connection just now, so try once more. If the broker did
	// not answer, that would only double the wait.
	if lostConn && !isNoAnswer(err) {
		p.releaseChannel()
		_, err = p.connect()
	}
	return err == nil && p.channel != nil, err
}

// channelIsStale reports whether there is a channel that should be replaced.
func (p *publisher) channelIsStale() bool {
	if p.channel == nil {
		return false
	}
	return p.sawNack || p.channel.ch.IsClosed()
}

// connect opens a channel, unless the connection is blocked, and returns the connection that it tried. Under a
// connection limit, it falls back from the private connection to the shared one.
func (p *publisher) connect() (*conn, error) {
	// When the broker grants no more connections, the pool drops the private ones, with this error as the reason.
	if c := p.conn.Load(); p.privateConn != nil && c != nil && errors.Is(c.lostErr(), errConnectionLimit) {
		p.useSharedConn()
	}
	c, err := cmp.Or(p.privateConn, p.sharedConn).get(p.ctx)
	if p.privateConn != nil && errors.Is(err, errConnectionLimit) {
		p.useSharedConn()
		c, err = p.sharedConn.get(p.ctx)
	}
	if err != nil {
		return nil, err
	}
	p.attach(c)
	if p.isBlocked() {
		return c, nil
	}
	p.channel, err = openPublishChannel(p.ctx, c)
	return c, err
}

// usePrivateConnIfRisky switches to a private connection if the next request may end the shared one, where other
// publishers would lose their confirms. It does so only under a policy that forbids resending. The others switch after
// the shared connection was lost: see resendOneByOne.
func (p *publisher) usePrivateConnIfRisky() {
	risky := p.next().sendAlone && !p.policy.mayResend()
	canSwitch := len(p.unconfirmed) == 0 && p.privateConn == nil && !p.mustShare
	if risky && canSwitch {
		p.releaseChannel()
		p.privateConn = p.sharedConn.newPrivate()
	}
}

// useSharedConn goes back to the shared connection, because the broker grants no more.
func (p *publisher) useSharedConn() {
	p.sharedConn.closePrivate(p.privateConn)
	p.privateConn = nil
	p.mustShare = true
}

// attach makes c the current connection, and moves the listener for blocks there.
func (p *publisher) attach(c *conn) {
	old := p.conn.Swap(c)
	if old == c {
		return
	}
	if old != nil {
		old.removeBlockListener(p.blockListener)
	}
	c.addBlockListener(p.blockListener)
}

// sendOne writes req to the channel, and adds it to the unconfirmed publishes.
func (p *publisher) sendOne(req *publishRequest) error {
	p.seq++
	setSeq(req.msg.Headers, p.seq)
	p.setLarge(req.byteSize() > confirmWindowBytes)
	conf, err := p.channel.ch.publish(req.exchange, req.key, req.msg)
	if err != nil {
		return err
	}
	p.watchdog.start() // only now: a large message may take its time on a slow network, and the socket bounds each write
	pending := pendingConfirm{request: req, seq: p.seq, size: req.byteSize(), confirm: conf}
	p.unconfirmed = append(p.unconfirmed, pending)
	p.unconfirmedBytes += pending.size
	return nil
}

// failUnsent fails req, which could not be written, reports the publisher's failure to its owner, and returns the
// reason.
func (p *publisher) failUnsent(req *publishRequest, err error) error {
	why := p.closedError()
	p.fail(why)
	if errors.Is(err, amqp.ErrClosed) {
		req.done(broker.ErrClosed) // it was closed before: no whole message was sent
	} else {
		req.done(unconfirmedOutcomes([]pendingConfirm{{request: req}}, err)[0]) // unknown: it may have got through
	}
	return why
}

// This section gives each message in flight its result: from the broker's confirm or return, or after the channel was
// lost with messages in flight.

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
