package main

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/unix"
)

// A proxy is the network between a consumer and the broker. Like a load balancer, it uses the first node
// that answers. It drops packets in the kernel, which internal/base/netfault cannot do.
type proxy struct {
	listener *net.TCPListener
	nodes    []string

	mu       sync.Mutex
	conns    map[*connPair]bool
	dropping bool
}

type connPair struct {
	client, server *net.TCPConn
	silent         atomic.Bool
}

func newProxy(nodes []string) (*proxy, error) {
	var config net.ListenConfig
	config.SetMultipathTCP(false) // such a socket takes no packet filter
	listener, err := config.Listen(context.Background(), "tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	p := &proxy{listener: listener.(*net.TCPListener), nodes: nodes, conns: map[*connPair]bool{}}
	go func() {
		for {
			client, err := p.listener.AcceptTCP()
			if err != nil {
				return
			}
			go p.serve(client)
		}
	}()
	return p, nil
}

func (p *proxy) serve(client *net.TCPConn) {
	defer client.Close()
	for _, node := range p.nodes {
		if server, err := net.Dial("tcp", node); err == nil {
			defer server.Close()
			p.forward(&connPair{client: client, server: server.(*net.TCPConn)})
			return
		}
	}
}

func (p *proxy) forward(l *connPair) {
	p.mu.Lock()
	p.conns[l] = true
	// The proxy's own keep-alive would end a connection that the client or the broker should have found dead.
	err := errors.Join(l.client.SetKeepAlive(false), l.server.SetKeepAlive(false), setPacketFilter(l.client, p.dropping), setPacketFilter(l.server, p.dropping))
	p.mu.Unlock()
	if err == nil {
		var pumps sync.WaitGroup
		pumps.Go(func() { l.pump(l.server, l.client) })
		l.pump(l.client, l.server)
		pumps.Wait()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.conns, l)
}

func (l *connPair) pump(to, from *net.TCPConn) {
	buffer := make([]byte, 32<<10)
	for {
		n, err := from.Read(buffer)
		if l.silent.Load() {
			_, _ = io.Copy(io.Discard, from)
			return
		}
		if _, failed := to.Write(buffer[:n]); failed != nil || err != nil {
			to.Close()
			return
		}
	}
}

// silence makes the present connections deliver nothing, for ever. TCP still acknowledges what both sides send.
func (p *proxy) silence() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for l := range p.conns {
		l.silent.Store(true)
	}
}

// drop makes the kernel drop every packet that either side sends, or stop doing so.
func (p *proxy) drop(on bool) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.dropping = on
	errs := []error{setPacketFilter(p.listener, on)}
	for l := range p.conns {
		errs = append(errs, setPacketFilter(l.client, on), setPacketFilter(l.server, on))
	}
	return errors.Join(errs...)
}

// setPacketFilter gives a socket a packet filter that keeps nothing or everything. It runs before TCP sees a packet, so the sender
// gets no acknowledgement and retransmits. Unlike a firewall rule, it needs no privileges and cannot outlive the harness.
func setPacketFilter(socket syscall.Conn, drop bool) error {
	keep := unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: ^uint32(0)}
	if drop {
		keep.K = 0
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return err
	}
	// Control fails only if the socket is closed, and then it needs no filter.
	_ = raw.Control(func(fd uintptr) {
		err = unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: 1, Filter: &keep})
	})
	return err
}

func (p *proxy) close() {
	p.listener.Close()
	p.mu.Lock()
	defer p.mu.Unlock()
	for l := range p.conns {
		l.client.Close()
		l.server.Close()
	}
}
