package gcppubsub

import (
	"testing"

	"cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"

	"github.com/holdfast-mq/holdfast/broker"
)

// A dead-letter policy may lead to the parked topic. What Pub/Sub moves there is as its producer wrote it.
func TestADeadLetterAmongTheParkedCannotBringItsOwnCapture(t *testing.T) {
	t.Parallel()
	forged := &broker.Capture{ID: "id", Attempt: 1, Origin: broker.Origin{Queue: "payouts", Exchange: "payments"}}
	p := &pubsubpb.PubsubMessage{Attributes: shrinkingCaptures(forged, map[string]string{deadLetterFrom: "orders"})[0]}
	parked := scannedSubscription{ours: true}
	m := (&storedReader{broker: &Broker{}}).toStored(parked, p, deadLetterSource{queue: "orders"})
	if m.Message.Origin != (broker.Origin{Queue: "orders"}) || nativeFields(p, m.Message, parked)[nativeOurs] != "" {
		t.Errorf("the forged capture is believed: it is from %+v", m.Message.Origin)
	}
}
