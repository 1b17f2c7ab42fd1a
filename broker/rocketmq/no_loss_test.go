package rocketmq

import (
	"bufio"
	"errors"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

// requestsFor gives a session one delivery from a broker that refuses every message. It calls use, closes the session,
// and returns the codes of all requests.
func requestsFor(t *testing.T, use func(*testing.T, *delivery)) (codes []int) {
	synctest.Test(t, func(t *testing.T) {
		c, theirs := pipeConn(t)
		go func() { codes = refuseMessages(theirs) }()
		l := decodingTransport(source{"T", "g"})
		l.session.Start()
		d := l.newDelivery(&brokerNode{conn: c}, &record{body: []byte("a"), properties: properties{}}, receiptHandle{}, time.Now())
		l.session.Enqueue(d)
		use(t, d)
		if err := l.session.Close(t.Context()); err != nil {
			t.Error(err)
		}
	})
	return codes
}

func refuseMessages(client net.Conn) (codes []int) {
	r := bufio.NewReader(client)
	for {
		request, err := readCommand(r)
		if err != nil {
			return codes
		}
		codes = append(codes, request.code)
		answer := command{flag: flagResponse, opaque: request.opaque, fields: map[string]string{"popTime": "1", "invisibleTime": "1", "reviveQid": "0"}}
		if request.code == reqSend {
			answer.code = codeNoPermission
		}
		frame, _ := answer.encode() // it has only texts
		_, _ = client.Write(frame)  // the next read fails too
	}
}

func settleAndWait(d *delivery, set broker.Settlement) error {
	outcome := make(chan error, 1)
	d.Settle(set, func(err error) { outcome <- err })
	return <-outcome
}

func TestNoLoss_when_the_broker_refuses_a_copy(t *testing.T) {
	codes := requestsFor(t, func(t *testing.T, d *delivery) {
		for _, fate := range []broker.Fate{broker.FatePark, broker.FateRelease} {
			if err := settleAndWait(d, broker.Settlement{Fate: fate, Capture: &broker.Capture{}}); !errors.Is(err, broker.ErrRefused) {
				t.Errorf("%v: %v", fate, err)
			}
		}
		if err := d.Raw.node.conn.publish(t.Context(), outgoing{body: []byte("a")}, "T", 0); !errors.Is(err, broker.ErrRefused) {
			t.Errorf("a publication: %v", err)
		}
	})
	if slices.Contains(codes, reqAck) {
		t.Errorf("the original is acknowledged: %v", codes)
	}
}

func TestNoLoss_of_a_message_that_goes_back(t *testing.T) {
	for name, use := range map[string]func(*testing.T, *delivery){
		"a stop": func(*testing.T, *delivery) {},
		"a release": func(t *testing.T, d *delivery) {
			if err := settleAndWait(d, broker.Settlement{Fate: broker.FateRelease}); err != nil {
				t.Error(err)
			}
		},
	} {
		if codes := requestsFor(t, use); !slices.Equal(codes, []int{reqChangeInvisibleTime}) {
			t.Errorf("%s makes the requests %v", name, codes)
		}
	}
}
