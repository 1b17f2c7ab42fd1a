package rocketmq

import (
	"testing"
	"testing/synctest"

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
