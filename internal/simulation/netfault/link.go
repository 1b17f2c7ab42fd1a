package netfault

import (
	"bytes"
	"context"
	"errors"
	"net"
	"net/url"
	"sync"
	"time"
)

// maxChunksInTransit bounds one direction of a connection, as TCP's window would.
const maxChunksInTransit = 4096

// Link is the network between one client and its servers. It delays bytes without limiting the bandwidth, and counts
// serial round trips. The zero value has no delay. Its methods may be called concurrently.
type Link struct {
	mu        sync.Mutex
	roundTrip time.Duration
	arrived   [2]int // by Direction: the longest chain of round trips that has reached that end
}

// NewLink returns a link with that round trip.
func NewLink(roundTrip time.Duration) *Link { return &Link{roundTrip: roundTrip} }

// SetRoundTrip changes the delay, also for open connections.
func (l *Link) SetRoundTrip(d time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.roundTrip = d
}

// RoundTrips returns the length of the longest chain of requests, over all connections, in which each was sent after
// the answer to the one before. Requests in flight together count once. It is an upper bound on how often the client had
// to wait: one that is still sending when an answer arrives seems to have waited for it.
func (l *Link) RoundTrips() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.arrived[ToClient]
}

// Before starts a proxy that reaches the server of a URL over the link, and returns the URL that leads through it.
// A Kafka must have one node, on 127.0.0.1.
func (l *Link) Before(serverURL string) (p *Proxy, through string, err error) {
	u, err := url.Parse(serverURL)
	if err != nil || u.Port() == "" {
		return nil, "", errors.New("netfault: the server's URL needs a host and a port") // err may show a password
	}
	server := u.Host
	listening := make(chan struct{})
	defer close(listening)
	p, err = Start(func(ctx context.Context) (net.Conn, error) {
		<-listening
		conn, err := l.Dial(ctx, "tcp", server)
		if err != nil || u.Scheme != "kafka" {
			return conn, err
		}
		return &kafkaConn{Conn: conn, node: kafkaAddress(server), proxy: kafkaAddress(u.Host)}, nil
	})
	if err != nil {
		return nil, "", err
	}
	u.Host = p.Addr()
	return p, u.String(), nil
}

// Dial connects over the link. The handshake takes a round trip.
func (l *Link) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	l.arrive(ToServer, l.depart(ToServer, nil))
	l.arrive(ToClient, l.depart(ToClient, nil))
	server, err := new(net.Dialer).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	client, inner := net.Pipe()
	go l.carry(server, inner, ToServer)
	go l.carry(inner, server, ToClient)
	return client, nil
}

type chunk struct {
	data  []byte
	due   time.Time
	chain int // the number of the round trip to which it belongs
}

func (l *Link) depart(d Direction, data []byte) chunk {
	l.mu.Lock()
	defer l.mu.Unlock()
	c := chunk{data: data, due: time.Now().Add(l.roundTrip / 2), chain: l.arrived[ToServer]}
	if d == ToServer {
		c.chain = l.arrived[ToClient] + 1
	}
	return c
}

func (l *Link) arrive(d Direction, c chunk) {
	time.Sleep(time.Until(c.due))
	l.mu.Lock()
	defer l.mu.Unlock()
	l.arrived[d] = max(l.arrived[d], c.chain)
}

// carry copies one direction. When from ends, it delivers what is in transit, and closes to.
func (l *Link) carry(to, from net.Conn, d Direction) {
	chunks := make(chan chunk, maxChunksInTransit)
	defer close(chunks)
	go func() {
		defer to.Close()
		for c := range chunks {
			l.arrive(d, c)
			_, _ = to.Write(c.data) // the other direction notices the end
		}
	}()
	buffer := make([]byte, 32<<10)
	for {
		n, err := from.Read(buffer)
		if err != nil {
			return
		}
		chunks <- l.depart(d, bytes.Clone(buffer[:n]))
	}
}
