package outbox

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/store"
)

var (
	production = store.Broker{Kind: "RabbitMQ", VirtualHost: "production"}
	staging    = store.Broker{Kind: "RabbitMQ", VirtualHost: "staging"}
	laptop     = store.Broker{Kind: "the embedded broker"}
)

type brokerOfKind struct {
	*fakeBroker
	is store.Broker
}

func (b brokerOfKind) Traits() broker.Traits {
	return broker.Traits{Kind: b.is.Kind, VirtualHost: b.is.VirtualHost}
}

// startOn starts a relay for the rows of b, with a fake broker of its own.
func (b *relayFixture) startOn(is store.Broker) *relayFixture {
	r := newRelayFixture(b.T)
	r.rows = b.rows
	r.start(func(cfg *RelayConfig) {
		cfg.Poll = 300 * time.Millisecond
		cfg.Broker = brokerOfKind{r.broker, is}
	})
	b.Cleanup(r.stop)
	return r
}

func (b *relayFixture) wantSent(want int) {
	b.Helper()
	if got := len(b.broker.log()); got != want {
		b.Errorf("the broker has %d messages, want %d", got, want)
	}
}

// wantReports checks that the relay has made one report of another broker for each text, which contains that text.
func (b *relayFixture) wantReports(texts ...string) {
	b.Helper()
	b.mu.Lock()
	defer b.mu.Unlock()
	reports := slices.DeleteFunc(slices.Clone(b.events), func(e RelayEvent) bool { return e.Kind != RelayOtherBroker })
	if !slices.EqualFunc(reports, texts, func(e RelayEvent, text string) bool { return strings.Contains(e.Text, text) }) {
		b.Errorf("the reports are %+v, want %q", reports, texts)
	}
}

func (b *relayFixture) wantWaitingState(want string) {
	b.Helper()
	status, err := b.rows.Status(b.Context())
	if waiting := status.Waiting(time.Now()); err != nil || len(waiting) != 1 || waiting[0].State != want {
		b.Errorf("waiting: %+v, %v, want %s", waiting, err, want)
	}
}

var ownerTests = map[string]func(*relayFixture){
	"a_relay_on_another_broker_takes_no_rows_and_no_lanes": func(b *relayFixture) {
		right := b.startOn(production)
		b.add("orders", unordered, 1)
		advanceTime(time.Second)
		for _, other := range []store.Broker{staging, laptop} {
			wrong := b.startOn(other)
			advanceTime(5 * time.Second)
			b.add("orders", unordered, 200)
			advanceTime(time.Second)
			if lanes := right.relay.Status().Lanes; lanes != store.Lanes {
				b.Errorf("the right relay has %d lanes", lanes)
			}
			if err := wrong.relay.Flush(b.Context()); err != nil {
				b.Error(err)
			}
			wrong.wantSent(0)
			wrong.wantReports("holdfast outbox move --destination orders --kind ", "takes no rows")
			wrong.end()
		}
		right.wantSent(401)
		right.wantReports()
	},
	"relays_on_one_broker_share_the_rows": func(b *relayFixture) {
		one, two := b.startOn(production), b.startOn(production)
		advanceTime(5 * time.Second)
		b.add("orders", unordered, 500)
		advanceTime(time.Second)
		b.wantStates(map[string]int{"orders published": 500})
		for _, r := range []*relayFixture{one, two} {
			r.wantReports()
			if len(r.broker.log()) == 0 {
				b.Error("one relay has published everything")
			}
		}
	},
	"rows_wait_for_their_broker_or_for_a_move": func(b *relayFixture) {
		_ = b.rows.Move(b.Context(), "orders", production)
		wrong := b.startOn(staging)
		b.add("orders", unordered, 100)
		advanceTime(time.Minute)
		b.wantWaitingState(store.WaitingElsewhere)
		if len(wrong.broker.outlets()) > 0 {
			b.Error("the relay has opened a destination of another broker")
		}
		right := b.startOn(production)
		advanceTime(3 * time.Second)
		right.wantSent(100)
		_ = b.rows.Move(b.Context(), "orders", staging)
		advanceTime(time.Second)
		b.add("orders", unordered, 50)
		advanceTime(3 * time.Second)
		right.wantSent(100)
		wrong.wantSent(50)
	},
	"nothing_is_assigned_while_relays_disagree": func(b *relayFixture) {
		wrong := b.startOn(laptop)
		advanceTime(1100 * time.Millisecond)
		right := b.startOn(production)
		synctest.Wait()
		b.add("orders", unordered, 100) // which the first relay finds before its next heartbeat is due
		advanceTime(time.Minute)
		b.wantWaitingState(store.WaitingDisputed)
		right.wantReports("publishes to the embedded broker")
		right.end()
		advanceTime(5 * time.Second) // a restart
		right = b.startOn(production)
		advanceTime(5 * time.Second)
		wrong.end()
		advanceTime(time.Minute)
		wrong.wantSent(0)
		right.wantSent(100)
	},
	"a_new_destination_waits_beside_a_relay_on_another_broker": func(b *relayFixture) {
		_ = b.rows.Move(b.Context(), "orders", production)
		right, wrong := b.startOn(production), b.startOn(laptop)
		advanceTime(3 * time.Second)
		b.add("orders", unordered, 10)
		b.add("refunds", unordered, 10)
		advanceTime(time.Minute)
		b.wantStates(map[string]int{"orders published": 10, "refunds pending": 10})
		right.wantReports("holdfast outbox move --destination refunds --kind RabbitMQ --vhost production")
		wrong.end()
		advanceTime(time.Minute)
		right.wantSent(20)
	},
	"two_brokers_with_their_own_destinations_take_turns": func(b *relayFixture) {
		_ = b.rows.Move(b.Context(), "orders", production)
		_ = b.rows.Move(b.Context(), "trials", staging)
		var relays []*relayFixture
		for _, on := range []store.Broker{staging, production, production, production, production, production} {
			relays = append(relays, b.startOn(on))
			advanceTime(130 * time.Millisecond)
		}
		for range 100 {
			b.add("orders", unordered, 50)
			b.add("trials", "a", 1)
			advanceTime(200 * time.Millisecond)
		}
		if sent := len(relays[0].broker.log()); sent < 50 {
			b.Errorf("under load, the single relay has had turns for only %d rows", sent)
		}
		advanceTime(10 * time.Second)
		b.wantStates(map[string]int{"orders published": 5000, "trials published": 100})
		relays[0].wantSent(100)
		relays[1].wantReports()
	},
	"a_broker_that_does_not_answer_becomes_no_owner": func(b *relayFixture) {
		misspelt := b.startOn(staging)
		misspelt.broker.script(func() { misspelt.broker.open = func(string) error { return broker.ErrCredentials } })
		b.add("orders", unordered, 10)
		advanceTime(time.Minute)
		misspelt.end()
		right := b.startOn(production)
		advanceTime(time.Second)
		right.wantSent(10)
	},
	"a_dead_relay_on_another_broker_only_delays": func(b *relayFixture) {
		_, _ = b.rows.Beat(b.Context(), store.Relay{ID: "killed", Broker: laptop, Lease: DefaultRelayLease})
		r := b.startOn(production)
		b.add("orders", unordered, 10)
		advanceTime(DefaultRelayLease + 3*time.Second)
		r.wantSent(10)
		r.wantReports()
	},
	"a_stored_row_without_a_broker_is_no_rival": func(b *relayFixture) {
		_, _ = b.rows.Beat(b.Context(), store.Relay{ID: "left by 0.0.9", Lease: DefaultRelayLease})
		r := b.startOn(production)
		b.add("orders", unordered, 500)
		advanceTime(3 * time.Second)
		if s, _ := b.rows.Standing(b.Context()); s.Owners["orders"] != production {
			b.Errorf("%+v", s)
		}
		r.wantReports()
	},
}

func TestDestinationsBelongToOneBroker(t *testing.T) {
	for name, run := range ownerTests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { run(newRelayFixture(t)) })
		})
	}
}
