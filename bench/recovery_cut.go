package main

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"strconv"
	"sync/atomic"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/internal/simulation/netfault"
)

// connCutter cuts the broker connections that are open at cutAt, and leaves later ones alone.
type connCutter struct {
	cutAt  time.Time
	dial   func() (net.Conn, error)
	didCut atomic.Bool // there was a connection to cut
}

// wrap routes c through the cutter until ctx ends. An in-process broker needs no TCP proxy.
func (l *connCutter) wrap(ctx context.Context, c runEnv) (runEnv, error) {
	if c.local != nil {
		l.dial = c.local.InProcessConn
		return runEnv{local: l}, nil
	}
	uri, err := amqp.ParseURI(c.url)
	if err != nil {
		return c, errors.New("the URL of the broker is not one") // the error would show the password
	}
	address := net.JoinHostPort(uri.Host, strconv.Itoa(uri.Port))
	l.dial = func() (net.Conn, error) { return net.Dial("tcp", address) }
	proxy, err := netfault.Start(func(context.Context) (net.Conn, error) { return l.InProcessConn() })
	if err != nil {
		return c, err
	}
	context.AfterFunc(ctx, proxy.Close)
	through := netip.MustParseAddrPort(proxy.Addr())
	uri.Host, uri.Port = through.Addr().String(), int(through.Port())
	return runEnv{url: uri.String()}, nil
}

// InProcessConn connects to the broker. It has the name that the client of NATS asks for.
func (l *connCutter) InProcessConn() (net.Conn, error) {
	conn, err := l.dial()
	if left := time.Until(l.cutAt); err == nil && left > 0 {
		time.AfterFunc(left, func() {
			if conn.Close() == nil {
				l.didCut.Store(true)
			}
		})
	}
	return conn, err
}
