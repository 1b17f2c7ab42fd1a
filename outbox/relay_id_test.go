package outbox

import (
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/store"
)

type brokerOfKind struct {
	*fakeBroker
	kind, virtualHost string
}

func (b brokerOfKind) BrokerKind() (kind, virtualHost string) { return b.kind, b.virtualHost }

func (b *relayFixture) warnings() (texts []string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, e := range b.events {
		if e.Kind == RelayWarning {
			texts = append(texts, e.Text)
		}
	}
	return texts
}

func TestRelaysWarnOfEachOthersBroker(t *testing.T) {
	for name, c := range map[string]struct {
		kind, virtualHost string
		want              string
	}{
		"another kind":         {"Kafka", "", "to another kind of broker"},
		"another virtual host": {"RabbitMQ", "staging", "to another virtual host"},
		"the same broker":      {"RabbitMQ", "production", ""},
		"a driver that does not say, or an older relay": {},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				own, other := newRelayFixture(t), newRelayFixture(t)
				other.rows = own.rows
				var otherBroker broker.Publisher = other.broker
				if c.kind != "" {
					otherBroker = brokerOfKind{other.broker, c.kind, c.virtualHost}
				}
				own.start(slowPolling, func(cfg *RelayConfig) { cfg.Broker = brokerOfKind{own.broker, "RabbitMQ", "production"} })
				other.start(slowPolling, func(cfg *RelayConfig) { cfg.Broker, cfg.Name = otherBroker, "laptop" })
				own.add("orders", unordered, 100)
				advanceTime(time.Minute)
				own.wantStates(map[string]int{"orders published": 100})
				own.end()
				other.end()
				ours, theirs := own.warnings(), other.warnings()
				if c.want == "" {
					if len(ours)+len(theirs) > 0 {
						t.Errorf("they warn: %q, %q", ours, theirs)
					}
					return
				}
				if len(ours) != 1 || len(theirs) != 1 {
					t.Fatalf("each should warn once: %q, %q", ours, theirs)
				}
				for _, text := range []string{`"laptop"`, c.want, `RabbitMQ, virtual host "production"`} {
					if !strings.Contains(ours[0], text) {
						t.Errorf("%q lacks %q", ours[0], text)
					}
				}
			})
		})
	}
}

func TestRelayIgnoresTheBrokerOfADeadRelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newRelayFixture(t)
		killed := store.Relay{ID: newRelayID(brokerOfKind{kind: "Kafka"}), Name: "killed", Lease: DefaultRelayLease}
		if _, err := b.rows.Beat(t.Context(), killed); err != nil {
			t.Fatal(err)
		}
		b.start(slowPolling, func(cfg *RelayConfig) { cfg.Broker = brokerOfKind{b.broker, "NATS", ""} })
		advanceTime(time.Minute)
		b.end()
		if texts := b.warnings(); len(texts) > 0 {
			t.Error(texts)
		}
	})
}

// Relays of different releases compare these digits, so they must never change.
func TestRelayIDIsAUUIDWithTheHashesOfItsBroker(t *testing.T) {
	id := newRelayID(brokerOfKind{kind: "RabbitMQ", virtualHost: "/"})
	if !regexp.MustCompile(`^[0-9a-f]{8}-[0-9a-f]{4}-8[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{4}69408a5e$`).MatchString(id) {
		t.Error(id)
	}
}
