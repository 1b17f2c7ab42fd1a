package outbox_test

import (
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/internal/testenv"
	"github.com/holdfast-mq/holdfast/outbox"
)

func TestRelaysOnTwoVirtualHostsWarnOfEachOther(t *testing.T) {
	eachRabbitMQ(t, func(t *testing.T, r testenv.RabbitMQ, url string, p testOutbox) {
		named := func(name string) func(*outbox.RelayConfig) { return func(c *outbox.RelayConfig) { c.Name = name } }
		production := startRelay(t, p, openRabbitMQ(t, url), named("production"))
		staging := startRelay(t, p, openRabbitMQ(t, r.VHost(t)), named("staging"))
		for relay, other := range map[*runningRelay]string{production: "staging", staging: "production"} {
			testenv.Eventually(t, waitTimeout, "a relay warns of "+other, func() bool { return len(relay.seen(outbox.RelayWarning)) > 0 })
			if text := relay.seen(outbox.RelayWarning)[0].Text; !strings.Contains(text, `"`+other+`" publishes rows of this outbox to another virtual host`) {
				t.Error(text)
			}
		}
	})
}
