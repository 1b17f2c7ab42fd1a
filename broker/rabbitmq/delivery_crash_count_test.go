package rabbitmq

import (
	"math"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
)

func TestCrashCount(t *testing.T) {
	t.Parallel()
	death := []any{amqp.Table{"queue": "q"}}
	stamped := &broker.Capture{Crashes: 2}
	for name, c := range map[string]struct {
		headers     amqp.Table
		redelivered bool
		capture     *broker.Capture
		moved       bool // by somebody else
		source      queueType
		free        bool
		crashes     int
		unstamped   bool
	}{
		"a first delivery":                        {source: queueQuorum},
		"a first delivery on 3.10":                {headers: amqp.Table{"x-delivery-count": int64(0)}, source: queueQuorum},
		"a first delivery of a copy":              {capture: stamped, source: queueQuorum, crashes: 2},
		"a forged counter on a first delivery":    {headers: amqp.Table{"x-delivery-count": int64(50)}, source: queueQuorum},
		"counted by the broker":                   {headers: amqp.Table{"x-delivery-count": int64(3)}, redelivered: true, source: queueQuorum, crashes: 3},
		"counted on top of a stamp":               {headers: amqp.Table{"x-delivery-count": int64(3)}, redelivered: true, capture: stamped, source: queueQuorum, crashes: 5},
		"given back on 4.3":                       {headers: amqp.Table{"x-acquired-count": int64(4)}, redelivered: true, source: queueQuorum},
		"given back on 4.3 with an old counter":   {headers: amqp.Table{"x-delivery-count": int64(6), "x-acquired-count": int64(4)}, redelivered: true, source: queueQuorum, free: true},
		"counted on 3.10, and forged":             {headers: amqp.Table{"x-delivery-count": int64(3), "x-acquired-count": int64(0)}, redelivered: true, source: queueQuorum, crashes: 3},
		"counted on 4.3":                          {headers: amqp.Table{"x-delivery-count": int64(3), "x-acquired-count": int64(4)}, redelivered: true, source: queueQuorum, free: true, crashes: 3},
		"returned from a rung, then crashed":      {headers: amqp.Table{"x-death": death, "x-delivery-count": int64(1)}, redelivered: true, capture: stamped, source: queueQuorum, crashes: 3},
		"moved here with an old counter":          {headers: amqp.Table{"x-death": death, "x-delivery-count": int64(6)}, redelivered: true, source: queueQuorum, crashes: 1, unstamped: true},
		"moved here with a capture and a counter": {headers: amqp.Table{"x-death": death, "x-delivery-count": int64(6)}, redelivered: true, capture: &broker.Capture{}, moved: true, source: queueQuorum, crashes: 1, unstamped: true},
		"a classic queue":                         {redelivered: true, source: queueClassic, crashes: 1, unstamped: true},
		"a classic queue and a stamp":             {redelivered: true, capture: stamped, source: queueClassic, crashes: 3, unstamped: true},
		"a classic queue and a forged counter":    {headers: amqp.Table{"x-delivery-count": int64(0)}, redelivered: true, source: queueClassic, crashes: 1, unstamped: true},
		"an unknown source and any counter":       {headers: amqp.Table{"x-delivery-count": int32(0)}, redelivered: true, crashes: 1, unstamped: true},
		"an unknown source that does not":         {redelivered: true, crashes: 1, unstamped: true},
		"a counter that is a string":              {headers: amqp.Table{"x-delivery-count": "7"}, redelivered: true, source: queueQuorum, crashes: 1, unstamped: true},
		"a negative counter":                      {headers: amqp.Table{"x-delivery-count": int64(-7)}, redelivered: true, source: queueQuorum, crashes: 1, unstamped: true},
		"a huge counter":                          {headers: amqp.Table{"x-delivery-count": int64(math.MaxInt64)}, redelivered: true, capture: stamped, source: queueQuorum, crashes: math.MaxInt32},
		"a stamp at its end":                      {redelivered: true, capture: &broker.Capture{Crashes: math.MaxInt32}, crashes: math.MaxInt32, unstamped: true},
		"a counter that is a table":               {headers: amqp.Table{"x-acquired-count": amqp.Table{}}, redelivered: true, source: queueQuorum, crashes: 1, unstamped: true},
		"counters of every width, here the least": {headers: amqp.Table{"x-delivery-count": byte(9)}, redelivered: true, source: queueQuorum, crashes: 9},
	} {
		l := &rawMessage{msg: broker.Message{Headers: c.headers, Redelivered: c.redelivered}, capture: c.capture, viaOwnExchange: c.capture != nil && !c.moved}
		n, unstamped := crashCount(l, c.source, c.free)
		if n != c.crashes || unstamped != c.unstamped {
			t.Errorf("%s: %d crashes, unstamped %v; want %d, %v", name, n, unstamped, c.crashes, c.unstamped)
		}
	}
}
