package rocketmq

import (
	"bufio"
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

func TestAConsumerUnregistersOnlyAfterItsHeartbeat(t *testing.T) {
	for name, answers := range map[string]bool{"slow broker": true, "silent broker": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, requests := recordingConn(t)
				consumer := decodingTransport(source{"T", "g"})
				consumer.source.nodes = []*brokerNode{{conn: c}}
				consumer.session.Go(consumer.heartbeatLoop)
				heartbeat := <-requests

				consumer.session.End(broker.ErrClosed)
				synctest.Wait()
				if len(requests) > 0 {
					t.Fatal("it unregistered while the broker was still registering it")
				}

				if answers {
					c.onResponse(&command{code: codeSuccess, opaque: heartbeat.opaque})
				} else {
					consumer.session.Wait(t.Context())
				}
				synctest.Wait()
				if len(requests) != 1 || (<-requests).code != reqUnregister {
					t.Error("it did not unregister")
				}
			})
		})
	}
}

// recordingConn is connected to a broker that answers nothing.
func recordingConn(t *testing.T) (*conn, <-chan *command) {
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
