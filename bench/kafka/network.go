package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"net"
	"sync/atomic"
	"time"
)

const (
	roundTrip       = 2 * time.Millisecond
	offsetCommitKey = 8
)

// network adds a round trip to its connections, and counts commits.
type network struct{ commits atomic.Int64 }

func (n *network) dial(ctx context.Context, kind, address string) (net.Conn, error) {
	server, err := new(net.Dialer).DialContext(ctx, kind, address)
	if err != nil {
		return nil, err
	}
	client, relay := net.Pipe()
	go copyDelayed(server, relay)
	go copyDelayed(relay, server)
	return countingConn{client, n}, nil
}

type countingConn struct {
	net.Conn
	network *network
}

func (c countingConn) Write(request []byte) (int, error) {
	if binary.BigEndian.Uint16(request[4:]) == offsetCommitKey {
		c.network.commits.Add(1)
	}
	return c.Conn.Write(request)
}

func copyDelayed(to, from net.Conn) {
	type chunk struct {
		data []byte
		due  time.Time
	}
	chunks := make(chan chunk, 256)
	defer close(chunks)
	go func() {
		defer to.Close()
		for c := range chunks {
			time.Sleep(time.Until(c.due))
			_, _ = to.Write(c.data) // the other direction notices the end
		}
	}()
	buffer := make([]byte, 64<<10)
	for {
		n, err := from.Read(buffer)
		if err != nil {
			return
		}
		chunks <- chunk{bytes.Clone(buffer[:n]), time.Now().Add(roundTrip / 2)}
	}
}
