// Package netfault is a TCP proxy on loopback that injects network faults into real connections.
// holdfast chaos, the tests and the benchmarks share it. [Proxy] breaks connections, and [Link] adds latency.
package netfault

import (
	"context"
	"maps"
	"net"
	"strings"
	"sync"
	"time"
)

// Dialer connects to the server, once for each client. It may be called concurrently. Its context
// ends when the proxy closes.
type Dialer func(ctx context.Context) (net.Conn, error)

// TCP returns a Dialer for one address.
func TCP(address string) Dialer {
	return func(ctx context.Context) (net.Conn, error) { return new(net.Dialer).DialContext(ctx, "tcp", address) }
}

// Direction is one half of a connection.
type Direction int

// The two directions.
const (
	ToServer Direction = iota
	ToClient
)

// Proxy forwards each connection to the server. Its methods may be called concurrently.
type Proxy struct {
	listener    net.Listener
	ctx         context.Context // ends at Close
	cancelDials context.CancelFunc
	running     sync.WaitGroup

	mu       sync.Mutex
	unfrozen *sync.Cond        // wakes the connections that wait while the proxy is frozen
	conns    map[net.Conn]bool // the open sockets, on the clients' side and on the server's
	silenced map[net.Conn]bool // see [Proxy.SilenceOpenConnections]
	faults   faults
	dropped  int // bytes
	closed   bool
}

// faults are the active faults. The zero value is a healthy network.
type faults struct {
	frozen      bool
	drop        [2]bool // by Direction
	rate        int     // bytes per second in each direction; 0 is no limit
	refuseNext  bool
	refuseUntil time.Time
	replacer    *strings.Replacer // for bytes from the client
}

// Start listens on a free port. The caller must close the proxy.
func Start(dial Dialer) (*Proxy, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	p := &Proxy{listener: l, ctx: ctx, cancelDials: cancel, conns: map[net.Conn]bool{}}
	p.unfrozen = sync.NewCond(&p.mu)
	p.accept(l, dial)
	return p, nil
}

// Also listens on a further port for another server, such as a second node of a cluster, and returns that port's
// address. Faults hit all ports.
func (p *Proxy) Also(dial Dialer) (string, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	context.AfterFunc(p.ctx, func() { l.Close() })
	p.accept(l, dial)
	return l.Addr().String(), nil
}

func (p *Proxy) accept(l net.Listener, dial Dialer) {
	p.running.Go(func() {
		for {
			client, err := l.Accept()
			if err != nil {
				return
			}
			p.running.Go(func() { p.serve(dial, client) })
		}
	})
}

// Addr returns the proxy's address as host:port.
func (p *Proxy) Addr() string { return p.listener.Addr().String() }

// Close closes the listener and all connections, and waits for the proxy's goroutines.
func (p *Proxy) Close() {
	p.listener.Close()
	p.cancelDials()
	p.update(func() {
		p.closed = true
		p.closeConns()
	})
	p.running.Wait()
}

// Cut closes the open connections, even with bytes in transit. Clients may reconnect.
func (p *Proxy) Cut() { p.update(p.closeConns) }

// CutFor is [Proxy.Cut], and refuses new connections for d.
func (p *Proxy) CutFor(d time.Duration) {
	p.update(func() {
		p.faults.refuseUntil = time.Now().Add(d)
		p.closeConns()
	})
}

// CutTwice is [Proxy.Cut], and if any connection was open it also refuses the next one. Use it to make a client notice
// the cut: some report nothing when their first reconnect succeeds.
func (p *Proxy) CutTwice() {
	p.update(func() {
		p.faults.refuseNext = len(p.conns) > 0
		p.closeConns()
	})
}

// Reset cuts the connections and clears all faults in one step. This is the realistic end of a
// [Proxy.Drop], because TCP never delivers bytes after a gap.
func (p *Proxy) Reset() {
	p.update(func() {
		p.faults = faults{}
		p.closeConns()
	})
}

// Freeze stops or resumes forwarding. Nothing is closed or lost, so connections seem half-open.
func (p *Proxy) Freeze(frozen bool) { p.update(func() { p.faults.frozen = frozen }) }

// SilenceOpenConnections discards all further bytes of the open connections, while new connections work. That is what a
// client sees after a hung server was replaced.
func (p *Proxy) SilenceOpenConnections() { p.update(func() { p.silenced = maps.Clone(p.conns) }) }

// Drop starts or stops discarding the bytes in one direction.
func (p *Proxy) Drop(d Direction, drop bool) { p.update(func() { p.faults.drop[d] = drop }) }

// Dropped returns how many bytes the proxy has discarded.
func (p *Proxy) Dropped() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.dropped
}

// Slow limits new connections to rate bytes per second in each direction. 0 is no limit.
func (p *Proxy) Slow(rate int) { p.update(func() { p.faults.rate = rate }) }

// Change replaces from by to in the bytes that clients send. It misses an occurrence that is split between two reads.
// Both strings must have the same length.
func (p *Proxy) Change(from, to string) {
	p.update(func() { p.faults.replacer = strings.NewReplacer(from, to) })
}

// update runs change under the lock, and wakes frozen connections to check the new state.
func (p *Proxy) update(change func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	change()
	p.unfrozen.Broadcast()
}

func (p *Proxy) closeConns() {
	for c := range p.conns {
		c.Close()
	}
}

// serve connects a new client to the server and starts forwarding, unless a fault refuses the connection.
func (p *Proxy) serve(dial Dialer, client net.Conn) {
	server, err := dial(p.ctx)
	if err != nil {
		client.Close()
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	refused := p.faults.refuseNext || time.Now().Before(p.faults.refuseUntil)
	if p.closed || refused {
		p.faults.refuseNext = false // it applies to one connection
		client.Close()
		server.Close()
		return
	}
	p.conns[client], p.conns[server] = true, true
	var delayPerByte time.Duration
	if p.faults.rate > 0 {
		delayPerByte = time.Second / time.Duration(p.faults.rate)
		for _, c := range []net.Conn{client, server} {
			if tcp, ok := c.(*net.TCPConn); ok {
				_ = tcp.SetReadBuffer(64 << 10) // otherwise the kernel buffers seconds of traffic
			}
		}
	}
	p.running.Go(func() { p.forward(server, client, ToServer, delayPerByte) })
	p.running.Go(func() { p.forward(client, server, ToClient, delayPerByte) })
}

// forward copies one direction until either side ends, and then closes both.
func (p *Proxy) forward(to, from net.Conn, d Direction, delayPerByte time.Duration) {
	buf := make([]byte, 32<<10)
	for {
		n, err := from.Read(buf)
		if out := p.applyFaults(buf[:n], from, d); len(out) > 0 {
			if _, writeErr := to.Write(out); writeErr != nil {
				break
			}
		}
		if err != nil {
			break
		}
		time.Sleep(time.Duration(n) * delayPerByte)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range []net.Conn{to, from} {
		c.Close()
		delete(p.conns, c)
	}
}

// applyFaults waits while the proxy is frozen, and returns the bytes to forward.
func (p *Proxy) applyFaults(b []byte, from net.Conn, d Direction) []byte {
	p.mu.Lock()
	defer p.mu.Unlock()
	for p.faults.frozen && !p.closed {
		p.unfrozen.Wait()
	}
	switch {
	case p.faults.drop[d], p.silenced[from]:
		p.dropped += len(b)
		return nil
	case d == ToServer && p.faults.replacer != nil:
		return []byte(p.faults.replacer.Replace(string(b)))
	default:
		return b
	}
}
