//go:build servers

package upgrade

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/inbox"
	"github.com/holdfast-mq/holdfast/outbox"
	"github.com/holdfast-mq/holdfast/topology"
)

var declined = holdfast.Park(errors.New("card 4711 was declined"))

// leaveRows fills the tables of the outbox and the inbox.
func (s *deployment) leaveRows() {
	s.addToOutbox("outbox")
	aside := s.order("aside")
	aside.Headers[broker.HeaderOrderingKey] = s.orderingKey // as in a delivery
	s.transact(func(ctx context.Context, tx transaction) error {
		_, err := inbox.Once(ctx, tx, "billing", inbox.Of(s.order("handled")), func(context.Context) error { return nil })
		return errors.Join(err, inbox.SetAside(ctx, tx, "billing", aside, "invalid_state", ""))
	})
	s.transact(func(ctx context.Context, tx transaction) error {
		_, err := inbox.Latest(ctx, tx, "billing", "customer-1", capture.FailedAt)
		return errors.Join(err, outbox.Add(ctx, tx, outbox.Message{
			Destination: s.target.Exchange, Key: s.target.Key, Payload: []byte("not due"), NotBefore: time.Date(2099, 1, 1, 0, 0, 0, 0, time.UTC),
		}))
	})
	s.leaveAnswersAndOwner()
}

// fail lets each message fail once. The consumer stops before a handler returns, so that none runs again.
func (s *deployment) fail(with map[string]error) {
	for name := range with {
		s.publish(name)
	}
	ctx, stop := context.WithTimeout(s.t.Context(), waitTimeout)
	defer stop()
	var mu sync.Mutex
	running := 0
	s.consume(ctx, len(with), func(_ context.Context, m *holdfast.Message) error {
		mu.Lock()
		if running++; running == len(with) {
			stop()
		}
		mu.Unlock()
		<-ctx.Done()
		return with[string(m.Body)]
	})()
}

const printScript = "migrate --print --store postgres:"

// migrations lists the migrations as sha256sum does.
func migrations(t *testing.T) string {
	var list strings.Builder
	for _, pattern := range []string{"failures/migrations/*.sql", "store/*/migrations/*.sql"} {
		names, err := fs.Glob(os.DirFS("../.."), pattern)
		if err != nil || len(names) == 0 {
			t.Fatalf("no file matches %s: %v", pattern, err)
		}
		for _, name := range names {
			fmt.Fprintf(&list, "%x  %s\n", sha256.Sum256([]byte(read(t, "../..", name))), name)
		}
	}
	return list.String()
}

// declarations returns everything that Holdfast declares on RabbitMQ.
func declarations() (all []any) {
	const ns topology.Namespace = "holdfast"
	rungs := []time.Duration{time.Second}
	for _, t := range []topology.Topology{
		ns.DeclaresFor(topology.Source{Queue: "orders", Rungs: rungs, Hold: true}),
		ns.DeclaresFor(topology.Source{Queue: "mail", Rungs: rungs, QuorumRungs: true, SharedParked: true}),
		ns.DeclaresFor(topology.Source{Queue: "amq.gen-1", Rungs: rungs}),
		ns.DeclaresFor(topology.Source{Queue: strings.Repeat("long", 60), Rungs: rungs}),
		ns.DeclaresFor(topology.Source{Queue: "refunds", Rungs: rungs, Hold: true, KeepKey: true}),
		ns.DeclaresFor(topology.Source{Queue: strings.Repeat("wide", 60), Rungs: rungs, QuorumRungs: true, KeepKey: true}),
		ns.DeclaresReceiptQueue("box"),
		{Exchanges: []topology.Exchange{topology.DrainMark("orders.parked")}},
	} {
		all = appendNew(appendNew(appendNew(all, t.Exchanges), t.Queues), t.Bindings)
	}
	return all
}

func appendNew[T any](all []any, more []T) []any {
	for _, v := range more {
		if !slices.ContainsFunc(all, func(known any) bool { return reflect.DeepEqual(known, v) }) {
			all = append(all, v)
		}
	}
	return all
}

// capture and receipt have every field.
var (
	capture = broker.Capture{
		ID: "892b338c", Attempt: 5, Lap: 2, Crashes: 1, Reason: broker.ReasonExhausted, Error: "charging: declined", ErrorSHA256: "5b0c", Cause: "declined",
		Origin:        broker.Origin{Exchange: "shop", Key: "orders.placed", Queue: "orders"},
		FirstFailedAt: time.Date(2026, 12, 1, 10, 0, 0, 1, time.UTC), FailedAt: time.Date(2026, 12, 1, 11, 0, 0, 2, time.UTC),
		FirstError: "timeout", Failures: 7, Wait: time.Minute, Type: "HTTP 402", Host: "web-1", Release: "1.43.0", Token: "order-1",
		Trace: "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01", Brake: broker.BrakeOn,
		RefusedSince: time.Date(2026, 12, 1, 10, 30, 0, 3, time.UTC), Exhausted: true, Recorded: 2,
	}
	receipt = broker.News{
		Copy: "1-secret-1", Queue: "orders", Fate: broker.FatePark.String(), Reason: broker.ReasonVerdict, Error: "declined", Attempt: 1, Host: "web-1", Release: "1.43.0",
	}
)

// fieldsOf writes numbers as text, as most brokers do.
func fieldsOf(c *broker.Capture) map[string]string {
	fields := map[string]string{}
	c.Each(func(name string, v any) { fields[name] = fmt.Sprint(v) })
	return fields
}

func captureIn(fields map[string]string) (*broker.Capture, error) {
	return broker.ReadCapture(func(name string) (any, bool) {
		v, there := fields[name]
		return v, there
	}, "orders")
}
