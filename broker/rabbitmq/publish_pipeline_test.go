package rabbitmq

import (
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/rabbitmq/internal/wire"
)

// fakeConfirmation is an answer that the test gives.
type fakeConfirmation struct {
	done chan struct{}
	ack  bool
}

func (c *fakeConfirmation) Done() <-chan struct{} { return c.done }
func (c *fakeConfirmation) Acked() bool           { return c.ack }

// fakeAMQPPublisher is a broker's side of a publishing channel. It answers when it is
// told to.
type fakeAMQPPublisher struct {
	mu      sync.Mutex
	sent    []*fakeConfirmation
	seqs    []string
	beside  []int // how many waited when each was sent
	closed  bool
	failing error
	takes   time.Duration // to write one
	wire    io.Writer     // where publishes are written to; nil is nowhere
	grown   chan struct{} // one for each publish
}

func (l *fakeAMQPPublisher) IsClosed() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.closed
}

func (l *fakeAMQPPublisher) Close() error { return nil }

// unanswered is how many wait. It is called with mu held.
func (l *fakeAMQPPublisher) unanswered() (n int) {
	for _, c := range l.sent {
		select {
		case <-c.done:
		default:
			n++
		}
	}
	return n
}

func (l *fakeAMQPPublisher) publish(_, _ string, m amqp.Publishing) (confirmation, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.failing != nil {
		return nil, l.failing
	}
	time.Sleep(l.takes)
	if l.wire != nil {
		if _, err := io.WriteString(l.wire, m.MessageId); err != nil {
			return nil, err
		}
	}
	c := &fakeConfirmation{done: make(chan struct{})}
	l.beside = append(l.beside, l.unanswered())
	l.sent, l.seqs = append(l.sent, c), append(l.seqs, m.Headers[headerSeq].(string))
	l.grown <- struct{}{}
	return c, nil
}

// scriptedPublisher is a publisher on a fake channel.
type scriptedPublisher struct {
	*publisher
	t       *testing.T
	fake    *fakeAMQPPublisher
	returns chan amqp.Return
	closes  chan *amqp.Error
	failed  chan error

	mu    sync.Mutex
	order []int // in which the requests were told
	told  map[int]error
	all   chan struct{} // one for each outcome
}

func startPublishing(t *testing.T) *scriptedPublisher {
	t.Helper()
	return startPublishingFor(t, copyErrorPolicy{})
}

func startPublishingFor(t *testing.T, e errorPolicy) *scriptedPublisher {
	t.Helper()
	c := &conn{sock: &wire.Socket{}, timeout: time.Minute, dead: make(chan struct{}), listeners: map[*blockListener]bool{}}
	p := &scriptedPublisher{
		t: t, fake: &fakeAMQPPublisher{grown: make(chan struct{}, confirmWindow)}, returns: make(chan amqp.Return, confirmWindow+1),
		closes: make(chan *amqp.Error, 1), failed: make(chan error, 2), told: map[int]error{}, all: make(chan struct{}, 2*confirmWindow),
	}
	nowhere, _ := parseURL("amqp://127.0.0.1:0") // without a DialTimeout, each dial fails at once
	l := &lazyConn{endpoint: nowhere, conf: Config{ConfirmTimeout: time.Minute, CallTimeout: time.Minute}, ctx: t.Context()}
	p.publisher = newPublisher(t.Context(), l, e, func(broker.Notice) {}, func(err error) { p.failed <- err })
	p.channel = &publishChannel{conn: c, ch: p.fake, returns: p.returns, closes: p.closes}
	go p.run()
	t.Cleanup(func() {
		p.stop()
		l.wg.Wait()
	})
	return p
}

// send publishes n requests and returns when the broker has them.
func (p *scriptedPublisher) send(n int) {
	for i := range n {
		p.publish(&publishRequest{exchange: "e", key: "k", msg: amqp.Publishing{Headers: amqp.Table{}}, done: func(err error) {
			p.mu.Lock()
			p.order, p.told[i] = append(p.order, i), err
			p.mu.Unlock()
			p.all <- struct{}{}
		}})
	}
	for range n {
		await(p.t, p.fake.grown)
	}
}

func await[T any](t *testing.T, c <-chan T) (v T) {
	t.Helper()
	select {
	case v = <-c:
	case <-time.After(10 * time.Second):
		t.Fatal("it does not come")
	}
	return v
}

func (p *scriptedPublisher) sendConfirm(i int, ack bool) {
	p.fake.sent[i].ack = ack
	close(p.fake.sent[i].done)
}

func (p *scriptedPublisher) sendReturn(i int) {
	p.returns <- amqp.Return{ReplyText: "NO_ROUTE", Headers: amqp.Table{headerSeq: p.fake.seqs[i]}}
}

// closeChannel closes the channel as the client does: first it is closed, then all
// confirms are given up.
func (p *scriptedPublisher) closeChannel(said *amqp.Error) {
	p.fake.mu.Lock()
	p.fake.closed = true
	p.fake.mu.Unlock()
	if said != nil {
		p.closes <- said
	}
	close(p.closes)
	for _, c := range p.fake.sent {
		select {
		case <-c.done:
		default:
			close(c.done)
		}
	}
}

// want waits for all outcomes and compares them; nil is stored.
func (p *scriptedPublisher) want(classes ...error) {
	p.t.Helper()
	for range classes {
		await(p.t, p.all)
	}
	for i, class := range classes {
		if !errors.Is(p.told[i], class) {
			p.t.Errorf("job %d: %v, want %v", i, p.told[i], class)
		}
	}
}

// A slow network may take longer to write a large message than the broker may take to confirm it.
func TestPublisherAwaitsWhatIsWritten(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		late := make(chan struct{}, 1)
		p := startPublishingFor(t, copyErrorPolicy{onUnconfirmed: func() { late <- struct{}{} }})
		p.fake.takes = 2 * p.sharedConn.conf.ConfirmTimeout
		p.publish(&publishRequest{msg: amqp.Publishing{Headers: amqp.Table{}}, done: func(error) {}})
		<-p.fake.grown
		if len(late) > 0 {
			t.Error("it was late before it was written")
		}
		<-late
	})
}

// A return comes with an ack, and is the only thing that tells it from a copy that is stored. Foreign
// and late returns affect no publish.
func TestPublisherOutcomes(t *testing.T) {
	t.Parallel()
	p := startPublishing(t)
	p.send(5)
	p.returns <- amqp.Return{Headers: amqp.Table{headerSeq: "not ours"}}
	p.sendReturn(1)
	p.sendReturn(3)
	for i, ack := range []bool{true, true, false, true, true} {
		p.sendConfirm(i, ack)
	}
	p.want(nil, broker.ErrUnrouted, broker.ErrRefused, broker.ErrUnrouted, nil)
	if len(p.failed) > 0 {
		t.Errorf("the publisher failed: %v", <-p.failed)
	}
}

// Confirms may come in any order; each is judged after those before it, and matched to its own request.
func TestPublisherReportsOutcomesInOrder(t *testing.T) {
	t.Parallel()
	p := startPublishing(t)
	p.send(4)
	for _, i := range []int{3, 2, 1} {
		if i == 2 {
			p.sendReturn(i)
		}
		p.sendConfirm(i, i != 1)
	}
	if len(p.all) > 0 {
		t.Error("judged before the oldest was confirmed")
	}
	p.sendConfirm(0, true)
	p.want(nil, broker.ErrRefused, broker.ErrUnrouted, nil)
	if !slices.Equal(p.order, []int{0, 1, 2, 3}) {
		t.Errorf("judged in the order %v", p.order)
	}
}

// What a closed channel leaves open is unknown: the copy may be stored. The
// owner hears the reason before anybody hears a consequence.
func TestPublisherWhoseChannelIsClosed(t *testing.T) {
	t.Parallel()
	p := startPublishing(t)
	p.send(3)
	p.sendConfirm(0, true)
	await(t, p.all)
	p.closeChannel(&amqp.Error{Code: amqp.NotFound, Reason: "no exchange", Server: true})
	await(t, p.all)
	await(t, p.all)
	for i, class := range []error{nil, broker.ErrUnknown, broker.ErrUnknown} {
		if !errors.Is(p.told[i], class) {
			t.Errorf("job %d: %v, want %v", i, p.told[i], class)
		}
	}
	if why := await(t, p.failed); !errors.Is(why, broker.ErrUnknown) {
		t.Errorf("it failed with %v", why)
	}
	outcome := make(chan error, 1)
	p.publish(&publishRequest{msg: amqp.Publishing{Headers: amqp.Table{}}, done: func(err error) { outcome <- err }})
	if err := await(t, outcome); !errors.Is(err, broker.ErrClosed) {
		t.Errorf("after the end: %v", err)
	}
}

// A publish that the client refuses because the channel was closed before was
// not sent; any other failure may have left a part of it on the way.
func TestPublisherThatCannotWrite(t *testing.T) {
	t.Parallel()
	for want, failing := range map[error]error{broker.ErrClosed: amqp.ErrClosed, broker.ErrUnknown: net.ErrClosed} {
		p := startPublishing(t)
		p.fake.failing = failing
		outcome := make(chan error, 1)
		p.publish(&publishRequest{msg: amqp.Publishing{Headers: amqp.Table{}}, done: func(err error) { outcome <- err }})
		if err := await(t, outcome); !errors.Is(err, want) {
			t.Errorf("%v: the outcome is %v", failing, err)
		}
		if why := await(t, p.failed); why == nil {
			t.Error("it failed for no reason")
		}
	}
}

// What is published is written at the end of a burst. What is not written then
// is as a publish that failed, and the connection is of no use any more.
func TestPublisherThatCannotFlush(t *testing.T) {
	t.Parallel()
	p := startPublishing(t)
	ours, theirs := net.Pipe()
	theirs.Close()
	sock := wire.NewSocket(ours)
	p.channel.conn.sock, p.fake.wire = sock, sock
	outcome := make(chan error, 1)
	p.publish(&publishRequest{msg: amqp.Publishing{Headers: amqp.Table{}, MessageId: "1"}, done: func(err error) { outcome <- err }})
	if err := await(t, p.failed); !errors.Is(err, broker.ErrUnreachable) {
		t.Errorf("it failed with %v", err)
	}
	if err := await(t, outcome); !errors.Is(err, broker.ErrUnknown) {
		t.Errorf("the outcome is %v", err)
	}
}

// A stopped publisher distinguishes sent from unsent messages.
func TestPublisherThatIsStopped(t *testing.T) {
	t.Parallel()
	p := startPublishing(t)
	p.send(1)
	p.watchdog.pause(true) // blocked: the next is not sent
	outcome := make(chan error, 1)
	p.publish(&publishRequest{msg: amqp.Publishing{Headers: amqp.Table{}}, done: func(err error) { outcome <- err }})
	p.stop()
	p.want(broker.ErrUnknown)
	if err := await(t, outcome); !errors.Is(err, broker.ErrClosed) {
		t.Errorf("what was not sent: %v", err)
	}
}

// A copy that is stored beside an original that stays is a duplicate in the
// making, and must not be told as a session that merely ended.
func TestStoredCopyOfAnOriginalThatStays(t *testing.T) {
	t.Parallel()
	ch := newFakeChannel()
	ch.broken = true
	a := startAcker(t, ch, func(error) {})
	d := &delivery{session: &session{}, tag: 1}
	d.state.Store(stateSettling)
	d.session.settling.add()
	outcome := make(chan error, 1)
	a.settle(pendingAck{tag: 1, observer: copiedDelivery{d}, done: func(err error) { outcome <- err }})
	if err := await(t, outcome); !errors.Is(err, broker.ErrUnknown) || errors.Is(err, broker.ErrClosed) {
		t.Errorf("the outcome is %v", err)
	}
	a.stop()
	if d.state.Load() != stateOpen {
		t.Error("the delivery counts as settled")
	}
}

// pipeChannel writes acknowledgements to a socket that nobody reads.
type pipeChannel struct {
	*fakeChannel
	sock net.Conn
}

func (c pipeChannel) Ack(uint64, bool) error {
	_, err := c.sock.Write([]byte("ack"))
	return err
}

// An acknowledgement that hangs ends the connection, and so the session.
func TestAckIsBounded(t *testing.T) {
	t.Parallel()
	ours, theirs := net.Pipe()
	defer theirs.Close()
	c := &conn{sock: wire.NewSocket(ours)}
	failed := make(chan error, 1)
	a := newAcker(pipeChannel{newFakeChannel(), c.sock}, ackWriteTimeout(c, 10*time.Millisecond), func(err error) { failed <- err })
	go a.run()
	outcome := make(chan error, 1)
	a.settle(pendingAck{tag: 1, observer: passThroughObserver{}, done: func(err error) { outcome <- err }})
	if err := await(t, outcome); !errors.Is(err, broker.ErrClosed) {
		t.Errorf("the outcome is %v", err)
	}
	if err := c.lostErr(); !errors.Is(err, broker.ErrUnreachable) {
		t.Errorf("the connection was lost for %v", err)
	}
	if why := await(t, failed); !errors.Is(why, broker.ErrClosed) {
		t.Errorf("the session was told %v", why)
	}
	a.stop()
}

// A large message that is written can still lie in the buffers of a slow network. Its confirm comes
// behind it, and so do the answers to others who publish there.
func TestAnswersMayComeBehindALargeMessage(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		size      int
		confirmed bool
		want      time.Duration
	}{
		"small":     {1, false, time.Minute},
		"large":     {2 * confirmWindowBytes, false, maxTimeoutFactor * time.Minute},
		"confirmed": {2 * confirmWindowBytes, true, time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				late := make(chan time.Time, 1)
				p := startPublishingFor(t, copyErrorPolicy{onUnconfirmed: func() { late <- time.Now() }})
				ours, _ := net.Pipe()
				over, began := p.channel.conn, time.Now()
				over.sock = wire.NewSocket(ours)
				p.conn.Store(over)
				p.publish(&publishRequest{msg: amqp.Publishing{Headers: amqp.Table{}, Body: make([]byte, c.size)}, done: func(error) {}})
				await(t, p.fake.grown)
				if c.confirmed {
					p.sendConfirm(0, true)
					p.send(1)
				}
				over.dropUnlessAnswered(nil)
				if request, confirm := time.Since(began), (<-late).Sub(began); request != c.want || confirm != c.want {
					t.Errorf("a request was given up after %v and the confirm after %v, want %v", request, confirm, c.want)
				}
			})
		})
	}
}
