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

const (
	// confirmWindow is how many publishes may wait for their confirm, confirmWindowBytes their total size;
	// one more may always start. Some 3.8 MB fill the buffers of a blocked connection and make a write
	// hang.
	confirmWindow      = 512
	confirmWindowBytes = 512 << 10

	// stopGrace is how long a stopped publisher may still take: a write to a blocked connection hangs for as long as the
	// block.
	stopGrace = 500 * time.Millisecond
)

// publishRequest is one message to publish.
type publishRequest struct {
	exchange, key string
	msg           amqp.Publishing // its headers are the request's own
	size          int             // of body and headers; 0 where it was not counted yet

	sendAlone bool // the broker may reject it, so send it with nothing else in flight
	stripped  bool // see strip

	// done is called with the outcome, once: nil for stored (confirmed and routed), or an error of class ErrUnrouted,
	// ErrRefused, ErrUnknown or ErrClosed. It must not block.
	done func(error)
}

func (j *publishRequest) topic() topicKey { return topicKey{j.exchange, j.key} }

// byteSize returns the size of body and headers. It is cached: a refused settlement builds a new request.
func (j *publishRequest) byteSize() int {
	if j.size == 0 {
		j.size = len(j.msg.Body) + wire.TableSize(j.msg.Headers)
	}
	return j.size
}

// publisher publishes in a pipeline: confirmed, mandatory, persistent. One
// goroutine owns the channel, so that a return is always read before the
// confirm it came with is judged; separate readers miss a quarter of them.
type publisher struct {
	sharedConn *lazyConn
	policy     errorPolicy
	notify     func(broker.Notice)
	onFailure  func(error) // called once, if the publisher ends by itself
	failOnce   sync.Once

	ctx         context.Context
	cancel      context.CancelCauseFunc // the cause is nil where the end was asked for
	wake        chan struct{}
	exited      chan struct{} // closed when run has returned
	watchdog    *watchdog
	wrote       atomic.Bool // it has tried to send something
	conn        atomic.Pointer[conn]
	privateConn *lazyConn // belongs to run; replaces sharedConn after a fault that another publisher may have caused
	mustShare   bool      // belongs to run; the broker grants no private connection

	mu     sync.Mutex
	queue  []*publishRequest
	closed bool

	// The remaining fields are owned by the run goroutine.
	blockListener    *blockListener
	channel          *publishChannel
	todo             []*publishRequest // taken over from queue; those before sent are gone
	sent             int
	unconfirmed      []pendingConfirm // oldest first
	unconfirmedBytes int
	seq              int64
	returned         map[int64]string
	large            bool // see setLarge
	refused          bool // the broker refused a message on this channel
	maxBodySize      int  // the body size limit that the broker last reported, or 0
	keys             keyPermissions
	abandoned        int // how many requests had no outcome at the end; read it after exited is closed
}

// pendingConfirm is a publish whose confirm has not come.
type pendingConfirm struct {
	request *publishRequest
	seq     int64
	size    int
	confirm confirmation
}

func newPublisher(ctx context.Context, l *lazyConn, e errorPolicy, notify func(broker.Notice), fail func(error)) *publisher {
	p := &publisher{
		sharedConn: l, policy: e, notify: notify, onFailure: fail,
		wake: make(chan struct{}, 1), exited: make(chan struct{}), returned: map[int64]string{}, keys: newKeyPermissions(),
	}
	p.ctx, p.cancel = context.WithCancelCause(ctx)
	p.watchdog = newWatchdog(l.conf.ConfirmTimeout, p.onConfirmTimeout)
	p.blockListener = &blockListener{onChange: p.onBlocked}
	context.AfterFunc(p.ctx, p.dropIfStuck)
	return p
}

// onConfirmTimeout is called when no confirm has come in time. It may be behind a large message, ours
// or another publisher's.
func (p *publisher) onConfirmTimeout() {
	if c := p.conn.Load(); c == nil || !c.sendingLarge() || !p.watchdog.extend() {
		p.policy.onConfirmTimeout(p)
	}
}

// setLarge tells the connection whether a large message of ours is on its way. Such a message is sent alone.
func (p *publisher) setLarge(large bool) {
	switch {
	case large && !p.large:
		p.channel.conn.largePublishes.Add(1)
	case !large && p.large:
		p.channel.conn.largePublishes.Add(-1)
	}
	p.large = large
}

// publish takes j over. It never blocks. Callers limit how many requests wait; a session does so with
// its prefetch.
func (p *publisher) publish(j *publishRequest) {
	p.mu.Lock()
	closed := p.closed
	if !closed {
		p.queue = append(p.queue, j)
	}
	p.mu.Unlock()
	if closed {
		j.done(broker.ErrClosed)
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

// onBlocked is called when the broker blocks or unblocks the connection.
func (p *publisher) onBlocked(blocked bool, reason string) {
	if blocked == p.watchdog.isPaused() {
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

func (p *publisher) run() {
	defer close(p.exited)
	err := p.loop()
	if errors.Is(err, context.Canceled) {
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
	for _, j := range unsent {
		j.done(broker.ErrClosed)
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

// loop returns nil when it was stopped or is finished, and otherwise what went
// wrong.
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
			p.onBlocked(false, "")
		case <-p.ctx.Done():
			return p.stopCause()
		}
	}
}

// lostWhileBlocked is closed when the connection that blocks us is gone:
// nobody says then that the block is over.
func (p *publisher) lostWhileBlocked() <-chan struct{} {
	if c := p.conn.Load(); c != nil && p.watchdog.isPaused() {
		return c.dead
	}
	return nil
}

// send publishes the waiting requests, as far as the window and the broker allow. Only the first of
// them may need an answer from the broker, so that happens before the socket is corked.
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
	if cut := c.sock.Uncork(); cut != nil && err == nil {
		c.awaitCloseReason()
		c.drop(lostError(c.endpoint, &amqp.Error{Reason: cut.Error()}))
		err = p.handleChannelLoss()
	}
	return err
}

// closedError is the reason that the channel is closed.
func (p *publisher) closedError() error { return p.channel.closedError(p.policy.classifyClose) }

// sendBatch publishes one after the other, and waits for nothing but the socket.
func (p *publisher) sendBatch() error {
	for p.windowOpen() && !p.watchdog.isPaused() {
		j := p.next()
		if j == nil {
			return nil
		}
		if why := p.keys.refusal(j.topic()); why != nil {
			p.pop()
			j.done(why)
			continue
		}
		if !p.canSendNow(j) {
			return nil
		}
		p.wrote.Store(true)
		err := p.sendOne(j)
		if errors.Is(err, amqp.ErrClosed) && len(p.unconfirmed) > 0 {
			return nil // no part of it was sent, and what is in flight says why
		}
		if err != nil && p.canRetryOnNewConn(err) {
			return nil
		}
		p.pop()
		if err != nil {
			return p.failUnsent(j, err)
		}
	}
	return nil
}

// canRetryOnNewConn reports whether a publish has failed because some message has ended the
// connection, and may be tried again on the next one.
func (p *publisher) canRetryOnNewConn(err error) bool {
	if !p.policy.mayResend() && !errors.Is(err, amqp.ErrClosed) {
		return false
	}
	if amqpErr := p.channel.awaitCloseReason(); amqpErr != nil && amqpErr.Server && isChannelError(amqpErr.Code) {
		return false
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

// windowOpen reports whether one more may be published. Confirms that are there go
// first: they make room.
func (p *publisher) windowOpen() bool {
	return len(p.unconfirmed) < p.policy.maxUnconfirmed() && p.unconfirmedBytes < confirmWindowBytes && !p.confirmReady()
}

// canSendNow reports whether j may be sent now. A message that may close the channel waits until
// nothing else is in flight, so that it puts no others in doubt. That applies to large messages, keys
// that may be refused and requests with sendAlone.
func (p *publisher) canSendNow(j *publishRequest) bool {
	return len(p.unconfirmed) == 0 || !p.keys.mayBeRefused(j.topic()) && !j.sendAlone && !p.unconfirmed[0].request.sendAlone && j.byteSize() <= confirmWindowBytes && !p.exceedsSizeLimit(j)
}

// exceedsSizeLimit reports whether j exceeds the size limit that the broker last reported.
func (p *publisher) exceedsSizeLimit(j *publishRequest) bool {
	return p.maxBodySize > 0 && len(j.msg.Body) > p.maxBodySize
}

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

func (p *publisher) pop() {
	p.todo[p.sent] = nil
	p.sent++
}

// ensureChannel makes sure that there is a channel, and reports whether the broker
// lets us publish. A channel that was lost while nothing was in flight is
// made again: nothing is in doubt then. So is one on which something was refused:
// RabbitMQ 3 goes on refusing it after the limit of a quorum queue is gone. While the
// connection is blocked none is opened, since that would hang.
func (p *publisher) ensureChannel() (bool, error) {
	if p.channel != nil && (p.refused || p.channel.ch.IsClosed()) && len(p.unconfirmed) == 0 {
		if err := p.channel.channelOnlyError(p.policy.classifyClose); err != nil {
			return false, err
		}
		p.releaseChannel()
	}
	if p.channel != nil {
		return !p.watchdog.isPaused(), nil
	}
	c, err := p.connect()
	if err != nil && c != nil && c.IsClosed() && !isNoAnswer(err) {
		p.releaseChannel()
		_, err = p.connect() // another publisher's message ended the shared connection
	}
	return err == nil && p.channel != nil, err
}

// connect opens a channel, and returns the connection that it tried. While that is
// blocked it opens none.
func (p *publisher) connect() (*conn, error) {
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
	if p.watchdog.isPaused() {
		return c, nil
	}
	p.channel, err = openPublishChannel(p.ctx, c)
	return c, err
}

// usePrivateConnIfRisky switches to a private connection if the next request may end the shared one
// and cannot be sent again. Otherwise other publishers' messages would be in doubt.
func (p *publisher) usePrivateConnIfRisky() {
	if p.next().sendAlone && !p.policy.mayResend() && len(p.unconfirmed) == 0 && p.privateConn == nil && !p.mustShare {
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

// attach listens to the connection that is used from now on.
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

func (p *publisher) sendOne(j *publishRequest) error {
	p.seq++
	setSeq(j.msg.Headers, p.seq)
	p.setLarge(j.byteSize() > confirmWindowBytes)
	conf, err := p.channel.ch.publish(j.exchange, j.key, j.msg)
	if err != nil {
		return err
	}
	p.watchdog.start() // only now: a large message may take its time on a slow network, and the socket bounds each write
	f := pendingConfirm{request: j, seq: p.seq, size: j.byteSize(), confirm: conf}
	p.unconfirmed = append(p.unconfirmed, f)
	p.unconfirmedBytes += f.size
	return nil
}

// failUnsent fails j, which could not be written, and returns why.
func (p *publisher) failUnsent(j *publishRequest, err error) error {
	why := p.closedError()
	p.fail(why)
	if errors.Is(err, amqp.ErrClosed) {
		j.done(broker.ErrClosed) // it was closed before: no whole message was sent
	} else {
		j.done(unconfirmedOutcomes([]pendingConfirm{{request: j}}, err)[0])
	}
	return why
}

// handleConfirms reports the outcomes of confirmed publishes, oldest first.
func (p *publisher) handleConfirms() error {
	n := 0
	for ; n < len(p.unconfirmed); n++ {
		f := &p.unconfirmed[n]
		select {
		case <-f.confirm.Done():
		default:
			p.dropOldest(n)
			return nil
		}
		if !f.confirm.Acked() && p.channel.ch.IsClosed() {
			p.dropOldest(n)
			return p.handleChannelLoss()
		}
		// Its return, if there is one, came before its confirm.
		p.readReturns()
		f.request.done(p.outcome(f))
	}
	p.dropOldest(n)
	return nil
}

// handleChannelLoss handles a channel that closed with messages in flight. If one of them caused that,
// publishing goes on without it.
func (p *publisher) handleChannelLoss() error {
	why, amqpErr := p.closedError(), p.channel.closeReason()
	var fault *faultError
	switch {
	case errors.As(why, &fault) && fault.singleMessage:
		culprit := fault.lastMatch(p.unconfirmed)
		if culprit < 0 {
			return why
		}
		if !p.policy.mayResend() {
			p.failAsUnknown(culprit, why)
			culprit = 0
		}
		if fault.sizeLimit > 0 {
			p.maxBodySize = fault.sizeLimit
		} else {
			p.keys.recordRefused(p.unconfirmed[culprit].request.topic(), why)
		}
		p.resend(culprit, why)
	case causedByPublish(amqpErr) && len(p.unconfirmed) == 0:
		p.resend(-1, nil)
	case causedByPublish(amqpErr) && p.policy.mayResend():
		p.resendOneByOne(amqpErr)
	case causedByPublish(amqpErr) && len(p.unconfirmed) == 1 && p.unconfirmed[0].request.sendAlone:
		p.resend(0, &offence{amqpErr.Reason})
	default:
		return why
	}
	return nil
}

// failAsUnknown fails the n oldest publishes with an unknown outcome: the broker may have them, but
// their confirms are lost.
func (p *publisher) failAsUnknown(n int, why error) {
	for i, outcome := range unconfirmedOutcomes(p.unconfirmed[:n+1], why)[:n] {
		p.unconfirmed[i].request.done(outcome)
	}
	p.dropOldest(n)
}

// resendOneByOne handles a channel or connection that the broker closed because of a message, without
// saying which. It retries each message in flight alone. One that fails again is retried stripped, and
// refused if that does not help. A failure on a shared connection may not be ours, so it switches to a
// private one if the broker allows that.
func (p *publisher) resendOneByOne(amqpErr *amqp.Error) {
	first, refused := p.unconfirmed[0].request, -1
	switch {
	case p.privateConn == nil && !p.mustShare && !isChannelError(amqpErr.Code):
		p.privateConn = p.sharedConn.newPrivate()
	case first.sendAlone && !first.strip():
		refused = 0
	}
	for _, f := range p.unconfirmed {
		f.request.sendAlone = true
	}
	p.resend(refused, &offence{amqpErr.Reason})
}

// resend queues the messages in flight again, except the one at index refused (negative for none). The broker never read
// the messages after that one. Those before it may be stored twice.
func (p *publisher) resend(refused int, why error) {
	again, notify := make([]*publishRequest, len(p.unconfirmed)), func(error) {}
	for i, f := range p.unconfirmed {
		again[i] = f.request
	}
	if refused >= 0 {
		notify = again[refused].done
		again = slices.Delete(again, refused, refused+1)
	}
	p.todo = slices.Concat(again, p.todo[p.sent:])
	p.sent = 0
	p.dropOldest(len(p.unconfirmed))
	clear(p.returned)
	p.releaseChannel()
	p.wakeUp()
	notify(why)
}

func (p *publisher) outcome(f *pendingConfirm) error {
	why, back := p.returned[f.seq]
	switch {
	case back:
		delete(p.returned, f.seq)
		return classified(optional.ErrNoSubscriber, "no queue took the copy for exchange %q with key %q: %s",
			f.request.exchange, f.request.key, why)
	case f.confirm.Acked():
		if p.exceedsSizeLimit(f.request) {
			p.maxBodySize = 0 // somebody has raised the limit
		}
		p.keys.recordAccepted(f.request.topic())
		return nil
	}
	p.refused = true
	class := broker.ErrRefused
	if f.request.exchange != "" { // the broker does not take the message back from the queues that had room
		class = broker.ErrPartly
	}
	return classified(class, "the broker refused the copy for exchange %q with key %q: "+
		"a queue there is full or unavailable", f.request.exchange, f.request.key)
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

// isSpuriousReturn reports whether a returned reply may have reached its caller all the same.
func (p *publisher) isSpuriousReturn(r *amqp.Return) bool {
	return r.Exchange == "" && strings.HasPrefix(r.RoutingKey, directReplyTo+".") && p.channel.conn.server.returnsDeliveredReplies()
}

// dropOldest forgets the n oldest publishes, and restarts the confirm timeout for the rest.
func (p *publisher) dropOldest(n int) {
	for i := range n {
		p.unconfirmedBytes -= p.unconfirmed[i].size
	}
	p.unconfirmed = slices.Delete(p.unconfirmed, 0, n)
	p.setLarge(p.large && len(p.unconfirmed) > 0)
	p.watchdog.reset(len(p.unconfirmed) > 0)
}

// releaseChannel closes the channel in the background.
func (p *publisher) releaseChannel() {
	p.watchdog.reset(false)
	p.setLarge(false)
	if p.channel != nil {
		p.sharedConn.closeChannelAsync(p.channel.conn, p.channel.ch)
		p.channel = nil
		p.refused = false
	}
}
