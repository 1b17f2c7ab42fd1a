package netfault

import (
	"bytes"
	"context"
	"errors"
	"net"
	"net/url"
	"slices"
	"sync"
	"time"
)

// maxChunksInTransit bounds one direction of a connection, as TCP's window would.
const maxChunksInTransit = 4096

// Link simulates a distant network between one client and its servers. It delays bytes without limiting the bandwidth.
// It also counts serial round trips, because a test can assert a count more reliably than a time.
//
// To count them, each chunk of bytes carries the number of its round trip. A request's number is one above that of the
// latest answer that has reached the client. An answer has the number of the latest request that has reached the
// server.
//
// The zero value has no delay. The methods may be called concurrently.
type Link struct {
	mu        sync.Mutex
	roundTrip time.Duration
	arrived   [2]int // by Direction: the highest number of a round trip that has reached that end

	followedSize  int   // the fewest bytes of a request that is followed; 0 follows none
	followedTrips []int // the number of the round trip of each such request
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
// the answer to the one before. Requests in flight together count once. The result is an upper bound on how often the
// client had to wait, because a client that is still sending when an answer arrives seems to have waited for it.
func (l *Link) RoundTrips() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.arrived[ToClient]
}

// Follow starts to note the round trip of each request that has at least size bytes. If only its messages are that
// large, a test can tell what each has cost, without the cost of what the client does on a timer. The link goes by size
// because a client may compress what it sends. Follow discards the notes of an earlier call.
func (l *Link) Follow(size int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.followedSize = size
	l.followedTrips = nil
}

// Followed returns what [Link.Follow] has noted: the numbers of the round trips, in the order of the requests.
func (l *Link) Followed() []int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.followedTrips)
}

// Before puts the link in front of a server. It starts a proxy that reaches the server over the link, and returns
// serverURL with the proxy's address in it. A Kafka server must be a single node on 127.0.0.1: see [kafkaConn].
func (l *Link) Before(serverURL string) (p *Proxy, proxiedURL string, err error) {
	u, err := url.Parse(serverURL)
	if err != nil || u.Port() == "" {
		return nil, "", errors.New("netfault: the server's URL needs a host and a port") // err may show a password
	}
	server := u.Host
	listening := make(chan struct{}) // the dialer reads u.Host, which is set only after Start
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
	// An empty chunk in each direction simulates the handshake.
	l.arrive(ToServer, l.depart(ToServer, nil))
	l.arrive(ToClient, l.depart(ToClient, nil))
	server, err := new(net.Dialer).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	client, linkEnd := net.Pipe()
	go l.carry(server, linkEnd, ToServer)
	go l.carry(linkEnd, server, ToClient)
	return client, nil
}

// chunk is the bytes of one read, on their way over the link.
type chunk struct {
	data []byte
	due  time.Time // when it reaches the other end
	trip int       // the number of the round trip to which it belongs
}

// depart stamps data with its time of arrival and its round trip.
func (l *Link) depart(d Direction, data []byte) chunk {
	l.mu.Lock()
	defer l.mu.Unlock()
	c := chunk{data: data, due: time.Now().Add(l.roundTrip / 2)}
	if d == ToServer {
		c.trip = l.arrived[ToClient] + 1 // a request begins the next round trip
		if l.followedSize > 0 && len(data) >= l.followedSize {
			l.followedTrips = append(l.followedTrips, c.trip)
		}
	} else {
		c.trip = l.arrived[ToServer] // an answer belongs to the latest request
	}
	return c
}

// arrive waits until c is due, and counts its round trip.
func (l *Link) arrive(d Direction, c chunk) {
	time.Sleep(time.Until(c.due))
	l.mu.Lock()
	defer l.mu.Unlock()
	l.arrived[d] = max(l.arrived[d], c.trip)
}

// carry copies one direction. When from ends, it delivers what is in transit, and closes to.
func (l *Link) carry(to, from net.Conn, d Direction) {
	chunks := make(chan chunk, maxChunksInTransit)
	defer close(chunks)
	go func() {
		defer to.Close()
		for c := range chunks {
			l.arrive(d, c)
			_, _ = to.Write(c.data) // if the connection is broken, the read in the other direction fails too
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
