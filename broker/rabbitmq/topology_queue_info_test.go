package rabbitmq

import (
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/topology"
)

func answer(argument, received, current string) string {
	return fmt.Sprintf("PRECONDITION_FAILED - inequivalent arg '%s' for queue 'q' in vhost '/': received %s but current is %s",
		argument, received, current)
}

// TestArgumentProbe plays what RabbitMQ 3.10 and 4.3 answer.
func TestArgumentProbe(t *testing.T) {
	t.Parallel()
	isQuorum := answer("x-queue-type", "'x'", "'quorum'")
	noLimit, minusOne := answer("x-delivery-limit", "the value 'x' of type 'longstr'", "none"), answer("x-delivery-limit", "'x'", "'-1'")
	noTTL := answer("x-message-ttl", "the value 'x' of type 'longstr'", "none")
	for name, c := range map[string]struct {
		answers []string
		want    queueInfo
		version int
	}{
		"quorum":                    {[]string{isQuorum, noLimit, noTTL}, queueInfo{queueType: queueQuorum}, 3},
		"quorum on 4":               {[]string{isQuorum, noLimit, noTTL}, queueInfo{queueType: queueQuorum, deliveryLimit: 21}, 4},
		"quorum with a limit":       {[]string{isQuorum, answer("x-delivery-limit", "'x'", "'3'"), noTTL}, queueInfo{queueType: queueQuorum, deliveryLimit: 4}, 4},
		"quorum without a limit":    {[]string{isQuorum, minusOne, noTTL}, queueInfo{queueType: queueQuorum}, 4},
		"quorum that drops at once": {[]string{isQuorum, minusOne, noTTL}, queueInfo{queueType: queueQuorum, deliveryLimit: 1}, 3},
		"quorum, just deleted":      {[]string{isQuorum, "PRECONDITION_FAILED - invalid arg 'x-max-priority' for queue 'q' in vhost '/' of queue type rabbit_quorum_queue"}, queueInfo{queueType: queueQuorum}, 4},
		"classic on 4.3":            {[]string{answer("x-queue-type", "'x'", "'classic'")}, queueInfo{queueType: queueClassic}, 4},
		"classic on 3.10":           {[]string{answer("x-queue-type", "the value 'x' of type 'longstr'", "none")}, queueInfo{queueType: queueClassic}, 4},
		"stream":                    {[]string{answer("x-queue-type", "'x'", "'stream'")}, queueInfo{queueType: queueStream}, 4},
		"another type":              {[]string{answer("x-queue-type", "'x'", "'mqtt'")}, queueInfo{queueType: queueUnknown}, 4},
		"transient": {[]string{
			answer("durable", "'true'", "'false'"), answer("x-queue-type", "'x'", "'classic'"),
		}, queueInfo{queueType: queueClassic, transient: true}, 4},
		"transient and auto-delete": {[]string{
			answer("durable", "'true'", "'false'"), answer("auto_delete", "'false'", "'true'"), "gone meanwhile",
		}, queueInfo{queueType: queueClassic, transient: true, autoDelete: true}, 4},
		"classic with a TTL": {[]string{
			answer("x-message-ttl", "none", "the value '70000' of type 'signedint'"), answer("x-queue-type", "'x'", "'classic'"),
		}, queueInfo{queueType: queueClassic, ttl: 70 * time.Second}, 4},
		"refused":          {[]string{"ACCESS_REFUSED - access to queue 'q' in vhost '/' refused for user 'svc'"}, queueInfo{queueType: queueUnknown}, 4},
		"just deleted":     {[]string{`PRECONDITION_FAILED - invalid arg 'x-queue-type' for queue 'q' in vhost '/': "unsupported"`}, queueInfo{queueType: queueUnknown}, 4},
		"an odd argument":  {[]string{answer("x-odd", "none", "the value '[]' of type 'array'")}, queueInfo{queueType: queueUnknown}, 4},
		"the same forever": {[]string{answer("x-max-length", "none", "the value '5' of type 'long'"), answer("x-max-length", "'5'", "the value '6' of type 'long'")}, queueInfo{queueType: queueUnknown, maxLength: 5}, 4},
		"drops its oldest": {[]string{answer("x-max-length", "none", "the value '5' of type 'signedint'"), isQuorum, minusOne, noTTL}, queueInfo{queueType: queueQuorum, maxLength: 5}, 4},
		"refuses the new": {[]string{
			answer("x-max-length", "none", "the value '5' of type 'signedint'"), answer("x-overflow", "none", "the value 'reject-publish' of type 'longstr'"),
			answer("x-queue-type", "'x'", "'classic'"),
		}, queueInfo{queueType: queueClassic}, 4},
		"with arguments": {[]string{
			answer("auto_delete", "'false'", "'true'"),
			answer("x-expires", "none", "the value '60000' of type 'signedint'"),
			answer("x-dead-letter-exchange", "none", "the value '' of type 'longstr'"),
			answer("x-single-active-consumer", "none", "the value 'true' of type 'bool'"),
			isQuorum,
			answer("x-delivery-limit", "'x'", "'7'"),
			answer("x-message-ttl", "'x'", "'70000'"),
		}, queueInfo{queueType: queueQuorum, autoDelete: true, singleActive: true, expires: time.Minute, ttl: 70 * time.Second, deliveryLimit: 8, deadLetters: true}, 4},
	} {
		q := newArgumentProbe(serverVersion{major: c.version})
		done := false
		for _, a := range c.answers {
			if done {
				t.Errorf("%s: done too early", name)
			}
			done = q.handleRefusal(a)
		}
		if q.info != c.want || !done {
			t.Errorf("%s: %+v, done %v", name, q.info, done)
		}
		if q.args[topology.ArgQueueType] != probeValue && q.args[argMaxPriority] != probeValue {
			t.Errorf("%s: it asks for a queue that could be declared", name)
		}
	}
}
