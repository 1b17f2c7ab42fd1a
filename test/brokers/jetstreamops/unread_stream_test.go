//go:build servers

package jetstreamops

import (
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/internal/testenv"
)

func TestAStreamWhoseConsumerIsGone_gets_no_all_clear(t *testing.T) {
	s := currentSite(t)
	s.orders(nats.LimitsPolicy, nats.ConsumerConfig{})
	s.must(s.js.DeleteConsumer("ORDERS", "billing"))
	s.run(testenv.ExitOK, "queue ORDERS", "0 retrying, 10 waiting", "nobody consumes the queue", "InactiveThreshold", "!nothing found")
	s.run(testenv.ExitOK, "doctor", `stream "ORDERS", which has 10 messages and no consumer`)
}
