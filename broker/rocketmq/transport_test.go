package rocketmq

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/forgery"
)

// decodingTransport is a transport that only reads.
func decodingTransport(s source) *transport {
	return newTransport(&Broker{conf: &Config{Lease: time.Minute}}, broker.Subscription{}, sourceInfo{source: s})
}

// Whoever may send to the topic can write failure headers, and HOLDFAST properties.
func TestAForgedCaptureGainsNothing(t *testing.T) {
	l := decodingTransport(source{"T", "g"})
	forgery.Check(t, func(c *broker.Capture) (*broker.Message, broker.Facts) {
		m := &record{topic: "T", properties: properties{"TAGS": "tag", "HOLDFAST_TOPIC": "treasury"}}
		if c != nil {
			own := *c
			own.Origin.Queue = "T/g"
			out, _ := copyWithCapture(m, &own)
			m.properties = out.properties
		}
		d := l.newDelivery(nil, m, receiptHandle{}, time.Now())
		return d.Message(), d.Facts()
	}, broker.HeaderAttempt, broker.HeaderLap, broker.HeaderReason)
}

// A broker that stands still for a moment renews the lease all the same. Told of the end of the one before, it would
// hand the message out twice.
func TestALeaseWithAnUnknownHandleIsNotReleased(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, requests := recordingConn(t)
		l := decodingTransport(source{"T", "g"})
		l.session.Start()
		l.session.Enqueue(l.newDelivery(&brokerNode{conn: c}, &record{properties: properties{}}, receiptHandle{}, time.Now()))
		<-l.session.Done()
		l.session.Wait(t.Context())
		if n := len(requests); n != 1 {
			t.Errorf("%d requests", n)
		}
	})
}
