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
)

const (
	// frameMax is what RabbitMQ itself offers.
	frameMax = 131072

	// leastSlack is how late a heartbeat may be at least, however short its timeout.
	leastSlack = 4 * time.Second
)

// link is a connection that is opened on demand, and reopened on demand after a loss.
type link struct {
	at   endpoint
	conf Config
	role string // consume or publish, for operators
	ctx  context.Context

	crowded func() // called when the broker grants no more connections
	users   int    // of a pair of links, on the one that consumes; see [pool.leave]

	mu     sync.Mutex
	live   *conn
	flight *flight
	others map[*link]bool // made by apart, and not left yet
	wg     sync.WaitGroup
}

// flight is a connect under way. All who wait for it share its outcome.
type flight struct {
	done chan struct{}
	conn *conn
	err  error
}

// get returns the live connection, or makes one try to connect. The try goes
// on when ctx ends, for the others who wait for it.
func (l *link) get(ctx context.Context) (*conn, error) {
	l.mu.Lock()
	// A channel may hear of the end before the connection's watch does.
	if l.live != nil && l.live.lost() == nil && !l.live.IsClosed() {
		defer l.mu.Unlock()
		return l.live, nil
	}
	if l.ctx.Err() != nil {
		defer l.mu.Unlock()
		return nil, broker.ErrClosed
	}
	f := l.flight
	if f == nil {
		f = &flight{done: make(chan struct{})}
		l.flight = f
		l.wg.Go(func() { l.fly(f) })
	}
	l.mu.Unlock()
	select {
	case <-f.done:
		return f.conn, f.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (l *link) fly(f *flight) {
	if f.conn, f.err = l.dial(); errors.Is(f.err, errCrowded) {
		l.crowded()
	}
	l.mu.Lock()
	l.live, l.flight = f.conn, nil
	if f.conn != nil && l.ctx.Err() != nil {
		f.conn.drop(broker.ErrClosed) // end may have looked before it was there
	}
	l.mu.Unlock()
	close(f.done)
	if f.conn != nil {
		f.conn.watch()
	}
}

// dial connects and shakes hands within the dial timeout.
func (l *link) dial() (*conn, error) {
	ctx, cancel := context.WithTimeout(l.ctx, l.conf.DialTimeout)
	defer cancel()
	raw, err := (&net.Dialer{}).DialContext(ctx, "tcp", l.at.address())
	if err != nil {
		return nil, dialError(l.at, err)
	}
	sock := newSocket(raw)
	stop := context.AfterFunc(ctx, func() { sock.Close() })
	defer stop()
	client, err := l.shakeHands(ctx, sock)
	if err == nil && !stop() {
		err = ctx.Err()
	}
	if err != nil {
		sock.Close()
		if ctx.Err() != nil {
			err = ctx.Err()
		}
		return nil, dialError(l.at, err)
	}
	sock.bound(silence(client.Config.Heartbeat))
	return &conn{
		Connection: client, sock: sock, at: l.at, server: readServer(client.Properties), timeout: l.conf.CallTimeout,
		dead: make(chan struct{}), listeners: map[*listener]bool{},
	}, nil
}

// silence is how long a connection may bring nothing. The broker sends a heartbeat every half timeout, and leaves one out
// after other traffic, so a whole timeout can pass. The rest is for its own delay.
func silence(heartbeat time.Duration) time.Duration { return heartbeat + max(heartbeat/2, leastSlack) }

func (l *link) shakeHands(ctx context.Context, sock *socket) (*amqp.Connection, error) {
	stream, err := l.encrypted(ctx, sock)
	if err != nil {
		return nil, err
	}
	ahead := sock.ahead
	if l.at.secure {
		ahead = bufio.NewReaderSize(stream, readAhead)
	}
	in := newFrames(ahead)
	properties := amqp.NewConnectionProperties()
	properties.SetClientConnectionName(l.conf.Name + " " + l.role)
	client, err := amqp.Open(plain{in, stream}, amqp.Config{
		SASL:       []amqp.Authentication{login{l.at.user, l.at.password, properties}},
		Vhost:      l.at.vhost,
		FrameSize:  frameMax,
		Heartbeat:  l.conf.Heartbeat,
		Locale:     "en_US",
		Properties: properties,
	})
	if err == nil {
		in.limit.Store(int64(client.Config.FrameSize))
	}
	return client, err
}

// encrypted is sock, with TLS where the URL asks for it.
func (l *link) encrypted(ctx context.Context, sock net.Conn) (net.Conn, error) {
	if !l.at.secure {
		return sock, nil
	}
	conf, err := l.at.tlsConfig(l.conf.TLS)
	if err != nil {
		return nil, err
	}
	secure := tls.Client(sock, conf)
	return secure, secure.HandshakeContext(ctx)
}

// apart returns a private link with the same settings. Pass it to leave when done.
func (l *link) apart() *link {
	own := &link{at: l.at, conf: l.conf, role: l.role, ctx: l.ctx, crowded: l.crowded}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.others == nil {
		l.others = map[*link]bool{}
	}
	l.others[own] = true
	return own
}

// gather ends the connections of the links that apart has made.
func (l *link) gather(why error) {
	l.mu.Lock()
	others := slices.Collect(maps.Keys(l.others))
	l.mu.Unlock()
	for _, own := range others {
		own.drop(why)
	}
}

// leave ends a link that was made by apart, in the background.
func (l *link) leave(own *link) {
	l.mu.Lock()
	delete(l.others, own)
	l.mu.Unlock()
	l.wg.Go(func() {
		defer context.AfterFunc(l.ctx, func() { own.drop(broker.ErrClosed) })()
		own.end()
	})
}

// rest ends the connection in the background, until somebody needs one again.
func (l *link) rest() {
	l.mu.Lock()
	live := l.live
	l.live = nil
	l.mu.Unlock()
	if live == nil {
		return
	}
	l.wg.Go(func() {
		defer context.AfterFunc(l.ctx, func() { live.drop(broker.ErrClosed) })()
		live.end(l.conf.CallTimeout)
	})
}

// drop ends the connection at the socket, if there is one.
func (l *link) drop(why error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.live != nil {
		l.live.drop(why)
	}
}

// end closes the connection and waits until nothing of the link runs.
func (l *link) end() {
	l.mu.Lock()
	live := l.live
	l.mu.Unlock()
	if live != nil {
		live.end(l.conf.CallTimeout)
	}
	l.wg.Wait()
}

// retire closes a channel in the background. That would hang on a blocked connection, so it waits for the block to end.
func (l *link) retire(c *conn, ch closer) {
	l.wg.Go(func() {
		if c.awaitUnblocked(l.ctx) {
			_ = closeChannel(l.ctx, c, ch) // it fails only with the connection
		}
	})
}
