package rocketmq

import (
	"bufio"
	"context"
	"net"
	"testing"
	"time"
)

// pipeConn returns a connection, and the broker's end of it.
func pipeConn(t *testing.T) (*conn, net.Conn) {
	t.Helper()
	ours, theirs := net.Pipe()
	c, err := dial(t.Context(), Config{
		DialTimeout: time.Second, CallTimeout: time.Second,
		Dial: func(context.Context, string, string) (net.Conn, error) { return ours, nil },
	}, "broker")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.close)
	return c, theirs
}

// recordingConn is connected to a broker that answers nothing.
func recordingConn(t *testing.T) (*conn, <-chan *command) {
	t.Helper()
	c, theirs := pipeConn(t)
	requests := make(chan *command, 16)
	go func() {
		reader := bufio.NewReader(theirs)
		for {
			request, err := readCommand(reader)
			if err != nil {
				return
			}
			requests <- request
		}
	}()
	return c, requests
}
