package awssqs

import (
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/sqs/types"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/forgery"
)

// decodingTransport is a transport that only reads.
func decodingTransport(queue string) *transport {
	return newTransport(&Broker{conf: new(Config{}.withDefaults())}, broker.Subscription{Queue: queue}, sourceInfo{}, nil)
}

// Whoever may send to the queue can write failure headers. Fields that only use up budget are trusted, because held
// copies return by the same route.
func TestAForgedCaptureGainsNothing(t *testing.T) {
	t.Parallel()
	l := decodingTransport(forgery.Queue)
	forgery.Check(t, func(c *broker.Capture) (*broker.Message, broker.Facts) {
		raw := types.Message{Body: aws.String("body"), MessageId: aws.String("1"), ReceiptHandle: aws.String("r")}
		if c != nil {
			o, _, err := original(1).copyWithCapture(c, "", maxMessage, 0)
			if err != nil {
				t.Fatal(err)
			}
			raw.MessageAttributes = o.attributes
		}
		d := l.newDelivery(parseRawMessage(raw, false), time.Now())
		return d.Message(), d.Facts()
	}, broker.HeaderAttempt, broker.HeaderLap, broker.HeaderReason)
}

// A group that SQS would refuse would keep a message from being copied for ever.
func TestAForgedGroupIsNotTaken(t *testing.T) {
	t.Parallel()
	l := &rawMessage{group: "own", packed: &packedAttribute{Group: "no group\n"}}
	if got := l.originalGroup(); got != "own" {
		t.Errorf("the group is %q", got)
	}
}

func TestTheClockIsThatOfSQS(t *testing.T) {
	t.Parallel()
	for _, off := range []time.Duration{-time.Hour, time.Hour} {
		var c serverClock
		c.set(time.Now().Add(off))
		c.observe(time.Now().Add(off - time.Minute))
		if early := time.Now().Add(off).Sub(c.now()); early.Abs() > 10*time.Second {
			t.Errorf("%v off: it is %v early", off, early)
		}
	}
}

func TestAWaitIsNeverShorterThanAsked(t *testing.T) {
	t.Parallel()
	for d, want := range map[time.Duration]int32{-1: 0, 0: 0, 1: 1, time.Second: 1, time.Second + 1: 2, maxVisibility: 43200} {
		if got := ceilSeconds(d); got != want {
			t.Errorf("%v became %d s, not %d", d, got, want)
		}
	}
}
