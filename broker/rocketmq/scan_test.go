package rocketmq

import (
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
)

func TestDead_letter_belongs_to_the_group_that_gave_up(t *testing.T) {
	const dead = "%DLQ%billing"
	imported := properties{}
	(&broker.Capture{ID: "a", Attempt: 1, Origin: broker.Origin{Exchange: "orders", Queue: "orders/forged"}}).Each(imported.set)
	for _, p := range []properties{{"RETRY_TOPIC": "orders"}, imported} {
		if from := newNames("holdfast").toStored(dead, queueRef{topic: dead}, &record{topic: dead, properties: p}).Message.Origin; from.Queue != "orders/billing" {
			t.Errorf("%v: %+v", p, from)
		}
	}
}
