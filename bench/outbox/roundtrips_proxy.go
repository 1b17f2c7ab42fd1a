package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"net"
	"net/url"
	"sync/atomic"

	"github.com/holdfast-mq/holdfast/internal/base/netfault"
)

// roundTripCounter is a proxy that counts PostgreSQL's ReadyForQuery messages: one for each round trip.
type roundTripCounter struct {
	*netfault.Proxy
	url   string
	ready atomic.Int64
}

func startRoundTripCounter(server string) (*roundTripCounter, error) {
	u, err := url.Parse(server)
	if err != nil {
		return nil, err
	}
	w, dial := &roundTripCounter{}, netfault.TCP(u.Host)
	w.Proxy, err = netfault.Start(func(ctx context.Context) (net.Conn, error) {
		conn, err := dial(ctx)
		if err != nil {
			return nil, err
		}
		return &countingConn{Conn: conn, ready: &w.ready}, nil
	})
	if err != nil {
		return nil, err
	}
	u.Host = w.Addr()
	u.RawQuery = "sslmode=disable"
	w.url = u.String()
	return w, nil
}

// countingConn reads whole messages from the server, and counts each before the client can see it.
type countingConn struct {
	net.Conn
	ready   *atomic.Int64
	message bytes.Buffer // the unread part
}

func (c *countingConn) Read(b []byte) (int, error) {
	if c.message.Len() == 0 {
		var head [5]byte // a type, and a length that counts itself
		if _, err := io.ReadFull(c.Conn, head[:]); err != nil {
			return 0, err
		}
		c.message.Write(head[:])
		if _, err := io.CopyN(&c.message, c.Conn, int64(binary.BigEndian.Uint32(head[1:]))-4); err != nil {
			return 0, err
		}
		if head[0] == 'Z' {
			c.ready.Add(1)
		}
	}
	return c.message.Read(b)
}
