package awssqs

import (
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/sqs/types"

	"github.com/holdfast-mq/holdfast/broker"
)

func TestAScanGetsAHeadStartThatMakesNoHoldLate(t *testing.T) {
	t.Parallel()
	r := holdPoller{lease: DefaultLease}
	if hidden, look := r.nextPoll(time.Hour); hidden != 2*r.lease || look-hidden <= pollWait {
		t.Errorf("hidden for %v, and the next look is after %v: a sift that asks once in %v can miss it", hidden, look, pollWait)
	}
	for _, left := range []time.Duration{time.Second, 2 * r.lease, 2*r.lease + time.Second} {
		if hidden, look := r.nextPoll(left); look <= hidden || look < left || look > left+visibilityLag {
			t.Errorf("due in %v: hidden for %v, and the next look is after %v", left, hidden, look)
		}
	}
}

func TestAHoldThatIsNearlyOverIsNotWaitedFor(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := holdPoller{lease: DefaultLease, transport: &transport{client: &client{}, sub: broker.Subscription{Hold: time.Minute}}}
		began := time.Now()
		dueIn := func(left time.Duration) types.Message {
			sent := began.Add(left - time.Minute)
			return types.Message{
				Attributes:        map[string]string{"SentTimestamp": strconv.FormatInt(sent.UnixMilli(), 10)},
				MessageAttributes: attributes{packedName: textAttribute(`{"wait":60000}`)},
			}
		}
		due, later, _ := r.partition([]types.Message{dueIn(0), dueIn(time.Millisecond), dueIn(4 * time.Second)})
		if len(due) != 1 || len(later) != 2 || time.Since(began) != 0 {
			t.Errorf("%d are due and %d are not, after %v", len(due), len(later), time.Since(began))
		}
	})
}
