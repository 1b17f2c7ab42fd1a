package main

import (
	"context"
	"encoding/binary"
	"net"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/netfault"
)

const (
	roundTrip       = 2 * time.Millisecond
	offsetCommitKey = 8
)

// network adds a round trip to its connections, and counts commits.
type network struct{ commits atomic.Int64 }

func (n *network) dial(ctx context.Context, kind, address string) (net.Conn, error) {
	server, err := netfault.NewLink(roundTrip).Dial(ctx, kind, address)
	if err != nil {
		return nil, err
	}
	return countingConn{server, n}, nil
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
