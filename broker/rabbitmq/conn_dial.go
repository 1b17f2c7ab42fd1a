package rabbitmq

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/binary"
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
	"github.com/holdfast-mq/holdfast/internal/connection/rotation"
	"github.com/holdfast-mq/holdfast/internal/connection/tlsfiles"
)

// This file connects when a connection is needed: it tries the hosts, logs in, and renews a token.

// minHeartbeatSlack is the least time that we allow for a late heartbeat, however short the heartbeat timeout is.
const minHeartbeatSlack = 4 * time.Second

// lazyConn is a connection that is opened on demand, and reopened on demand after a loss.
type lazyConn struct {
	endpoint endpoint
	conf     Config
	role     string          // what it is for, such as "consume"; part of the connection's name
	ctx      context.Context // ends when the Broker closes

	onConnectionLimit func() // called when the broker grants no more connections; it may close others to make room

	// users belongs to the connPool, whose lock guards it. The pool hands out pairs of a consuming and a publishing
	// connection, and counts each pair's users in the consuming one.
	users int

	mu           sync.Mutex
	live         *conn              // from the last dial, and perhaps lost since; may be nil
	dialing      *dialCall          // nil unless a dial is in progress
	privateConns map[*lazyConn]bool // from newPrivate, and not closed yet
	wg           sync.WaitGroup
}

// dialCall is a dial in progress. All its waiters share the outcome.
type dialCall struct {
	done chan struct{}
	conn *conn
	err  error
}

// get returns the live connection, or makes one attempt to connect. If ctx ends, the attempt goes on for other callers.
func (l *lazyConn) get(ctx context.Context) (*conn, error) {
	l.mu.Lock()
	// The client marks a connection as closed a moment before conn.watch records why, so check both.
	if l.live != nil && l.live.lostErr() == nil && !l.live.IsClosed() {
		defer l.mu.Unlock()
		return l.live, nil
	}
	if l.ctx.Err() != nil {
		defer l.mu.Unlock()
		return nil, broker.ErrClosed
	}
	pending := l.dialing
	if pending == nil {
		pending = &dialCall{done: make(chan struct{})}
		l.dialing = pending
		l.wg.Go(func() { l.dialAndWatch(pending) })
	}
	l.mu.Unlock()
	select {
	case <-pending.done:
		return pending.conn, pending.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// dialAndWatch dials, hands the outcome to the waiting callers, and then watches the connection until it ends.
func (l *lazyConn) dialAndWatch(pending *dialCall) {
	pending.conn, pending.err = l.dial()
	if errors.Is(pending.err, errConnectionLimit) {
		l.onConnectionLimit()
	}
	l.mu.Lock()
	l.live = pending.conn
	l.dialing = nil
	if pending.conn != nil && l.ctx.Err() != nil {
		pending.conn.drop(broker.ErrClosed) // l.close may have run before l.live was set, and missed this connection
	}
	l.mu.Unlock()
	close(pending.done)
	if pending.conn != nil {
		if l.conf.Credentials != nil {
			l.wg.Go(func() { l.renewToken(pending.conn) }) // returns at once unless the password is a token that expires
		}
		pending.conn.watch()
	}
}

// tryHosts calls connect with the current login for one host after the other, until one is reachable. A host that
// answers with a refusal, as for a wrong password, also ends the search. within is how long connect may take.
func (l *lazyConn) tryHosts(ctx context.Context, connect func(at endpoint, within time.Duration) error) error {
	at, err := l.currentLogin(ctx)
	if err != nil {
		return err
	}
	return at.failover.Try(ctx, len(at.url.Hosts), l.conf.DialTimeout, func(host int, within time.Duration) (bool, error) {
		err := connect(at.atHost(host), within)
		return !errors.Is(err, broker.ErrUnreachable), err // true means that this host has answered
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
	cancelClose := context.AfterFunc(ctx, func() { sock.Close() })
	defer cancelClose()
	client, frames, err := l.handshake(ctx, at, sock)
	if err == nil && !cancelClose() { // ctx has ended, and is closing the socket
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
		// The login is the client's certificate, from which the broker takes the user's name. Forget the URL's user: the
		// broker would refuse a message whose user-id property has another name than that.
		at.user = ""
	}
	sock.SetTimeout(readTimeout(client.Config.Heartbeat))
	return &conn{
		Connection: client, sock: sock, endpoint: at, server: readServerVersion(client.Properties), timeout: l.conf.CallTimeout,
		dead: make(chan struct{}), listeners: map[*blockListener]bool{},
		largeBodies: &frames.Large, // the sanitizer counts them, as it sees each frame before the client does
	}, nil
}

// readTimeout is how long a connection may be silent, given the negotiated heartbeat timeout. The broker sends a
// heartbeat at half that interval, and skips one after other traffic, so a healthy connection can be silent for a whole
// timeout. What is added to that allows for a slow broker.
func readTimeout(heartbeat time.Duration) time.Duration {
	return heartbeat + max(heartbeat/2, minHeartbeatSlack)
}

// handshake opens AMQP on sock. The client reads through the returned sanitizer, which rewrites message headers that
// the client could not parse.
func (l *lazyConn) handshake(ctx context.Context, at endpoint, sock *wire.Socket) (*amqp.Connection, *wire.FrameSanitizer, error) {
	stream, err := l.wrapTLS(ctx, at, sock)
	if err != nil {
		return nil, nil, err
	}
	// The sanitizer needs a buffered reader. The socket's own will do, unless its bytes are encrypted.
	buffered := sock.Reader()
	if at.secure {
		buffered = bufio.NewReaderSize(stream, wire.ReadBufferSize)
	}
	sanitizer := wire.NewFrameSanitizer(buffered, ownHeaders) // it keeps Holdfast's own headers in preference to others
	properties := amqp.NewConnectionProperties()
	properties.SetClientConnectionName(l.conf.Name + " " + l.role)
	client, err := amqp.Open(wire.Stream{Reader: sanitizer, WriteCloser: stream}, amqp.Config{
		SASL:       at.logins(properties), // these add to properties, so that the broker explains a refused login
		ChannelMax: at.url.ChannelMax,
		Vhost:      at.vhost,
		FrameSize:  wire.FrameMax,
		Heartbeat:  l.conf.Heartbeat,
		Locale:     "en_US",
		Properties: properties,
	})
	if err == nil {
		sanitizer.SetMaxFrame(client.Config.FrameSize)
	}
	return client, sanitizer, err
}

// wrapTLS returns sock, after a TLS handshake if the URL asks for one.
func (l *lazyConn) wrapTLS(ctx context.Context, at endpoint, sock net.Conn) (net.Conn, error) {
	if !at.secure {
		return sock, nil
	}
	conf, err := at.tlsConfig(l.conf.TLS)
	if err != nil {
		return nil, err
	}
	secure := tls.Client(sock, conf)
	return secure, tlsfiles.Explain(secure.HandshakeContext(ctx)) // may add advice to an error; nil stays nil
}

// newPrivate returns a separate connection with the same settings, for work that may make the broker close a
// connection. Pass it to closePrivate when done.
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
		// A polite close must not hold up the Broker's Close, which waits for l.wg.
		defer context.AfterFunc(l.ctx, func() { own.drop(broker.ErrClosed) })()
		own.close()
	})
}

// closeIdle closes the connection in the background. The next get opens a new one.
func (l *lazyConn) closeIdle() {
	l.mu.Lock()
	live := l.live
	l.live = nil
	l.mu.Unlock()
	if live == nil {
		return
	}
	l.wg.Go(func() {
		defer context.AfterFunc(l.ctx, func() { live.drop(broker.ErrClosed) })() // as in closePrivate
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

// closeChannelAsync closes a channel in the background. That would hang while the broker blocks the connection, as
// during a memory alarm, so it waits for the block to end.
func (l *lazyConn) closeChannelAsync(c *conn, ch channelCloser) {
	l.wg.Go(func() {
		if c.awaitUnblocked(l.ctx) {
			_ = closeChannel(l.ctx, c, ch) // it fails only with the connection
		}
	})
}

// openAMQP10Receiver opens a separate AMQP 1.0 connection to read queue. That shows messages and properties which
// RabbitMQ cannot convert to the usual AMQP 0.9.1. The connection closes when ctx ends, also after an error here.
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

// saslLogin is one SASL mechanism with its credentials. Unlike the client's own mechanisms, it asks the broker to say
// why it refuses a login. Otherwise a wrong password just closes the connection, which looks like a broker that is
// going down.
type saslLogin struct {
	mechanism      string
	user, password string
	properties     amqp.Table
}

// logins returns the mechanisms to try, the preferred one first.
func (e endpoint) logins(properties amqp.Table) (all []amqp.Authentication) {
	mechanisms := e.url.Mechanisms
	if mechanisms == nil {
		mechanisms = []string{"PLAIN"}
	}
	for _, m := range mechanisms {
		all = append(all, saslLogin{m, e.user, e.password, properties})
	}
	return all
}

// Mechanism implements [amqp.Authentication].
func (l saslLogin) Mechanism() string { return l.mechanism }

// Response implements [amqp.Authentication]. It also adds the capability that makes the broker explain a refusal. This
// is the moment to do so: the client has just written its own capabilities into the properties, and is about to send
// them.
func (l saslLogin) Response() string {
	if capabilities, ok := l.properties["capabilities"].(amqp.Table); ok {
		capabilities["authentication_failure_close"] = true
	}
	switch l.mechanism {
	case "PLAIN":
		return "\x00" + l.user + "\x00" + l.password
	case "AMQPLAIN": // a field table: each name has its length in front, and is followed by the type S (long string)
		sized := func(s string) string { return string(binary.BigEndian.AppendUint32(nil, uint32(len(s)))) + s }
		return "\x05LOGINS" + sized(l.user) + "\x08PASSWORDS" + sized(l.password)
	}
	return "" // as for EXTERNAL, which sends no credentials here
}

// String keeps the password out of whatever prints a connection's config.
func (l saslLogin) String() string { return "login of " + l.user }

// currentLogin returns the endpoint with the credentials that are valid now.
func (l *lazyConn) currentLogin(ctx context.Context) (at endpoint, err error) {
	at = l.endpoint
	if l.conf.Credentials == nil {
		return at, nil
	}
	ctx, cancel := context.WithTimeout(ctx, l.conf.DialTimeout)
	defer cancel()
	if at.user, at.password, err = l.conf.Credentials.Login(ctx); err != nil {
		// Worth a retry: the provider of the credentials may recover.
		return at, classified(broker.ErrUnreachable, "no credentials for %s: %v", at, err)
	}
	return at, nil
}

// renewToken gives the broker each new OAuth 2 token, for as long as c lives. Otherwise the connection would end
// with its first token, and the messages in progress would run twice.
func (l *lazyConn) renewToken(c *conn) {
	for token := c.endpoint.password; ; {
		expiry, expires := rotation.TokenExpiry(token)
		if !expires {
			return
		}
		pause := max(time.Until(expiry)/4, time.Second) // ask more often as the expiry nears
		select {
		case <-c.dead:
			return
		case <-time.After(min(pause, time.Minute)):
		}
		login, err := l.currentLogin(l.ctx)
		if err != nil || login.password == token {
			continue // if the token expires, the next dial reports why
		}
		if !c.awaitUnblocked(l.ctx) {
			return
		}
		if callErr(l.ctx, c, func() error { return c.UpdateSecret(login.password, "renewed token") }) != nil {
			return // the broker refuses a token by closing the connection
		}
		token = login.password
	}
}

// asUser prepares m for a connection that is logged in as user. RabbitMQ refuses a user-id property that names anybody
// else, so such an id moves into a header. That happens after a rotation of credentials, when a message was received as
// one user and its copy is published as another.
func asUser(m amqp.Publishing, user string) amqp.Publishing {
	if m.UserId != "" && m.UserId != user {
		headers := amqp.Table{}
		maps.Copy(headers, m.Headers)
		headers[headerUserID] = m.UserId
		m.Headers = headers
		m.UserId = ""
	}
	return m
}

// Login implements [broker.LoginChecker]. It checks that the broker lets these credentials into the virtual host. An existing
// connection proves nothing if the credentials have changed since, so call it on a newly opened Broker.
func (b *Broker) Login(ctx context.Context) error {
	if err := b.acquire(); err != nil {
		return err
	}
	defer b.connUsers.Done()
	_, err := b.consume.get(ctx)
	return err
}

// ClusterName returns the name that the connected node gives its cluster, or "" if it gives none.
func (b *Broker) ClusterName(ctx context.Context) (string, error) {
	if err := b.acquire(); err != nil {
		return "", err
	}
	defer b.connUsers.Done()
	c, err := b.consume.get(ctx)
	if err != nil {
		return "", err
	}
	name, _ := c.Properties["cluster_name"].(string)
	return name, nil
}
