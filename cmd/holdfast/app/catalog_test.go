package app

import (
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

func TestBrokerIDOf(t *testing.T) {
	for _, c := range []struct {
		a, b string
		want queues.Match
	}{
		{"amqp://serve:x@mq/shop", "amqp://anna:y@mq:5672/shop?heartbeat=5", queues.SameBroker},
		{"amqp://mq/shop", "amqp://mq/hr", queues.OtherBroker},
		{"amqp://mq/shop", "amqp://staging/shop", queues.OtherHost},
		{"kafka://a:9092,b:9092", "kafka://b:9092?start=latest", queues.SameBroker},
		{"kafka://a:9092", "nats://a:9092", queues.OtherBroker},
		{"sqs:eu-west-1", "sqs:us-east-1", queues.OtherHost},
		{"", "nats://a", queues.UnknownBroker},
	} {
		if got := BrokerIDOf(c.a).Match(BrokerIDOf(c.b)); got != c.want {
			t.Errorf("%s and %s: %d, want %d", c.a, c.b, got, c.want)
		}
	}
}

func TestSurveyMetrics_count_retries_and_holds(t *testing.T) {
	all := surveyMetrics(&doctor.BrokerFacts{Survey: broker.Survey{Sources: []broker.SourceSurvey{{Queue: "orders/billing", Copies: 20}}}})
	if last := all[len(all)-1]; last.Role != "waiting" || last.Messages != 20 {
		t.Errorf("%+v", all)
	}
}
