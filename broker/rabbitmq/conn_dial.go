package rabbitmq

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/rabbitmq/internal/amqp10"
	"github.com/holdfast-mq/holdfast/broker/rabbitmq/internal/wire"
	"github.com/holdfast-mq/holdfast/internal/connection/tlsfiles"
)

// minHeartbeatSlack is how late a heartbeat may be at least, however short its timeout.
const minHeartbeatSlack = 4 * time.Second

// lazyConn is a connection that is opened on demand, and reopened on demand after a loss.
type lazyConn struct {
	endpoint endpoint
	conf     Config
	role     string // consume or publish, for operators
	ctx      context.Context

	onConnectionLimit func() // called when the broker grants no more connections
	users             int    // of a connPair, counted on the one that consumes; see [connPool.release]

	mu           sync.Mutex
	live         *conn
	dialing      *dialCall
	privateConns map[*lazyConn]bool // from newPrivate, and not closed yet
	wg           sync.WaitGroup
}

// dialCall is a dial in progress. All its waiters share the outcome.
type dialCall struct {
	done chan struct{}
	conn *conn
	err  error
}

// get returns the live connection, or makes one try to connect. The try goes
// on when ctx ends, for the others who wait for it.
func (l *lazyConn) get(ctx context.Context) (*conn, error) {
	l.mu.Lock()
	// A channel may hear of the end before the connection's watch does.
	if l.live != nil && l.live.lostErr() == nil && !l.live.IsClosed() {
		defer l.mu.Unlock()
		return l.live, nil
	}
	if l.ctx.Err() != nil {
		defer l.mu.Unlock()
		return nil, broker.ErrClosed
	}
	f := l.dialing
	if f == nil {
		f = &dialCall{done: make(chan struct{})}
		l.dialing = f
		l.wg.Go(func() { l.dialAndWatch(f) })
	}
	l.mu.Unlock()
	select {
	case <-f.done:
		return f.conn, f.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (l *lazyConn) dialAndWatch(f *dialCall) {
	if f.conn, f.err = l.dial(); errors.Is(f.err, errConnectionLimit) {
		l.onConnectionLimit()
	}
	l.mu.Lock()
	l.live = f.conn
	l.dialing = nil
	if f.conn != nil && l.ctx.Err() != nil {
		f.conn.drop(broker.ErrClosed) // close may have run before it was set
	}
	l.mu.Unlock()
	close(f.done)
	if f.conn != nil {
		if l.conf.Credentials != nil {
			l.wg.Go(func() { l.renewToken(f.conn) })
		}
		f.conn.watch()
	}
}

// tryHosts calls connect with the current login for one host after the other, until one is reachable.
func (l *lazyConn) tryHosts(ctx context.Context, connect func(at endpoint, within time.Duration) error) error {
	at, err := l.currentLogin(ctx)
	if err != nil {
		return err
	}
	return at.failover.Try(ctx, len(at.url.Hosts), l.conf.DialTimeout, func(host int, within time.Duration) (bool, error) {
		err := connect(at.atHost(host), within)
		return !errors.Is(err, broker.ErrUnreachable), err
	})
}

func (l *lazyConn) dial() (c *conn, err error) {
	err = l.tryHosts(l.ctx, func(at endpoint, within time.Duration) (err error) {
		c, err = l.dialHost(at, within)
		return err
	})
	return c, err
}

// dialHost connects and shakes hands.
func (l *lazyConn) dialHost(at endpoint, within time.Duration) (*conn, error) {
	ctx, cancel := context.WithTimeout(l.ctx, within)
	defer cancel()
	raw, err := (&net.Dialer{}).DialContext(ctx, "tcp", at.address())
	if err != nil {
		return nil, dialError(at, err)
	}
	sock := wire.NewSocket(raw)
	stop := context.AfterFunc(ctx, func() { sock.Close() })
	defer stop()
	client, frames, err := l.handshake(ctx, at, sock)
	if err == nil && !stop() {
		err = ctx.Err()
	}
	if err != nil {
		sock.Close()
		if ctx.Err() != nil {
			err = ctx.Err()
		}
		return nil, dialError(at, err)
	}
	if at.url.External() {
		at.user = "" // the broker takes the name from the certificate, and would refuse another as a user-id
	}
	sock.SetTimeout(readTimeout(client.Config.Heartbeat))
	return &conn{
		Connection: client, sock: sock, endpoint: at, server: readServerVersion(client.Properties), timeout: l.conf.CallTimeout,
		dead: make(chan struct{}), listeners: map[*blockListener]bool{}, largeBodies: &frames.Large,
	}, nil
}

// readTimeout is how long a connection may be silent. The broker sends a heartbeat every half timeout,
// and leaves one out after other traffic, so a whole timeout can pass. The rest is for its own delay.
func readTimeout(heartbeat time.Duration) time.Duration {
	return heartbeat + max(heartbeat/2, minHeartbeatSlack)
}

func (l *lazyConn) handshake(ctx context.Context, at endpoint, sock *wire.Socket) (*amqp.Connection, *wire.FrameSanitizer, error) {
	stream, err := l.wrapTLS(ctx, at, sock)
	if err != nil {
		return nil, nil, err
	}
	ahead := sock.Reader()
	if at.secure {
		ahead = bufio.NewReaderSize(stream, wire.ReadBufferSize)
	}
	in := wire.NewFrameSanitizer(ahead, ownHeaders)
	properties := amqp.NewConnectionProperties()
	properties.SetClientConnectionName(l.conf.Name + " " + l.role)
	client, err := amqp.Open(wire.Stream{Reader: in, WriteCloser: stream}, amqp.Config{
		SASL:       at.logins(properties),
		ChannelMax: at.url.ChannelMax,
		Vhost:      at.vhost,
		FrameSize:  wire.FrameMax,
		Heartbeat:  l.conf.Heartbeat,
		Locale:     "en_US",
		Properties: properties,
	})
	if err == nil {
		in.SetMaxFrame(client.Config.FrameSize)
	}
	return client, in, err
}

// wrapTLS is sock, with TLS where the URL asks for it.
func (l *lazyConn) wrapTLS(ctx context.Context, at endpoint, sock net.Conn) (net.Conn, error) {
	if !at.secure {
		return sock, nil
	}
	conf, err := at.tlsConfig(l.conf.TLS)
	if err != nil {
		return nil, err
	}
	secure := tls.Client(sock, conf)
	return secure, tlsfiles.Explain(secure.HandshakeContext(ctx))
}

// newPrivate returns a private connection with the same settings. Pass it to closePrivate when done.
func (l *lazyConn) newPrivate() *lazyConn {
	own := &lazyConn{endpoint: l.endpoint, conf: l.conf, role: l.role, ctx: l.ctx, onConnectionLimit: l.onConnectionLimit}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.privateConns == nil {
		l.privateConns = map[*lazyConn]bool{}
	}
	l.privateConns[own] = true
	return own
}

// dropPrivate drops the connections that newPrivate has made.
func (l *lazyConn) dropPrivate(why error) {
	l.mu.Lock()
	others := slices.Collect(maps.Keys(l.privateConns))
	l.mu.Unlock()
	for _, own := range others {
		own.drop(why)
	}
}

// closePrivate closes a connection from newPrivate, in the background.
func (l *lazyConn) closePrivate(own *lazyConn) {
	l.mu.Lock()
	delete(l.privateConns, own)
	l.mu.Unlock()
	l.wg.Go(func() {
		defer context.AfterFunc(l.ctx, func() { own.drop(broker.ErrClosed) })()
		own.close()
	})
}

// closeIdle ends the connection in the background, until somebody needs one again.
func (l *lazyConn) closeIdle() {
	l.mu.Lock()
	live := l.live
	l.live = nil
	l.mu.Unlock()
	if live == nil {
		return
	}
	l.wg.Go(func() {
		defer context.AfterFunc(l.ctx, func() { live.drop(broker.ErrClosed) })()
		live.closeWithin(l.conf.CallTimeout)
	})
}

// drop ends the connection at the socket, if there is one.
func (l *lazyConn) drop(why error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.live != nil {
		l.live.drop(why)
	}
}

// close closes the connection and waits for its goroutines.
func (l *lazyConn) close() {
	l.mu.Lock()
	live := l.live
	l.mu.Unlock()
	if live != nil {
		live.closeWithin(l.conf.CallTimeout)
	}
	l.wg.Wait()
}

// closeChannelAsync closes a channel in the background. That would hang on a blocked connection, so it
// waits for the block to end.
func (l *lazyConn) closeChannelAsync(c *conn, ch channelCloser) {
	l.wg.Go(func() {
		if c.awaitUnblocked(l.ctx) {
			_ = closeChannel(l.ctx, c, ch) // it fails only with the connection
		}
	})
}

// openAMQP10Receiver opens a separate AMQP 1.0 connection to read queue. The connection closes when ctx ends.
func (l *lazyConn) openAMQP10Receiver(ctx context.Context, queue string) (*amqp10.Receiver, error) {
	var raw net.Conn
	var at endpoint
	err := l.tryHosts(ctx, func(host endpoint, within time.Duration) (err error) {
		at = host
		if raw, err = (&net.Dialer{Timeout: within}).DialContext(ctx, "tcp", at.address()); err != nil {
			return dialError(at, err)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { raw.Close() })
	stream, err := l.wrapTLS(ctx, at, raw)
	if err != nil {
		return nil, err
	}
	return amqp10.Open(stream, amqp10.Config{
		User: at.user, Password: at.password, External: at.url.External(), VHost: at.vhost,
		Name: l.conf.Name, Queue: queue, Classify: queueDownError,
	})
}

// queueDownError returns an error if reason says that a queue is down, and nil otherwise.
func queueDownError(reason string) error {
	if !isQueueDownReason(reason) {
		return nil
	}
	return classified(errNoAnswer, "a queue is down or has lost its majority (%s)", reason)
}
