package lease

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

// deliver delivers the same message under a new name, after a transfer of that length.
func (b *fakeTransport) deliver(name string, transfer time.Duration) {
	b.session.Enqueue(&Delivery[string]{Raw: name, Ref: "m", FetchedAt: time.Now().Add(-transfer)})
}

// parkSlowly parks a message with a copy that outlasts the lease. answer ends the copy.
func (b *fakeTransport) parkSlowly(answer func(done func(error))) error {
	b.consume(3)
	b.deliver("first", 0)
	b.store = func(done func(error)) {
		time.Sleep(term * 3 / 2)
		answer(done)
	}
	return b.settle(b.receive(1)[0], broker.FatePark)
}

func (b *fakeTransport) wantNoDelivery() {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	if _, err := b.session.Receive(ctx); !errors.Is(err, context.DeadlineExceeded) {
		b.t.Errorf("Receive returned %v", err)
	}
}

func (b *fakeTransport) must(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

func TestALeaseThatEndsDuringACopy(t *testing.T) {
	for name, run := range map[string]func(*fakeTransport){
		"the_original_is_acknowledged": func(b *fakeTransport) {
			b.must(b.parkSlowly(respondWith(nil)))
			b.wantCalls("store4 first", "ack first")
		},
		"a_redelivery_waits_for_the_copy": func(b *fakeTransport) {
			b.must(b.parkSlowly(func(done func(error)) {
				b.deliver("second", 0)
				b.wantNoDelivery()
				b.wantCalls("store4 first")
				done(nil)
			}))
			b.wantNoDelivery()
			b.wantCalls("store4 first", "ack first", "ack second")
			if n := b.session.FreeSlots(); n != 3 {
				b.t.Errorf("%d of 3 are wanted", n)
			}
		},
		"a_redelivery_runs_if_the_copy_is_refused": func(b *fakeTransport) {
			_ = b.parkSlowly(func(done func(error)) {
				b.deliver("second", 0)
				done(broker.ErrRefused)
			})
			b.receive(1)
			b.wantCalls("store4 first")
		},
		"a_slow_redelivery_is_acknowledged": func(b *fakeTransport) {
			b.must(b.parkSlowly(respondWith(nil)))
			b.deliver("second", term)
			b.wantCalls("store4 first", "ack first", "ack second")
		},
		"a_late_renewal_does_not_hide_it": func(b *fakeTransport) {
			b.onRenew(func() error {
				b.onRenew(func() error { return nil })
				time.Sleep(term * 3 / 4)
				return nil
			})
			b.must(b.parkSlowly(respondWith(nil)))
			b.deliver("second", 0)
			b.wantCalls("store4 first", "ack first", "ack second")
		},
		"a_failed_acknowledgement_lets_it_run_again": func(b *fakeTransport) {
			b.end = respondWith(ErrTemporary)
			if err := b.parkSlowly(respondWith(nil)); !errors.Is(err, broker.ErrUnknown) {
				b.t.Errorf("the outcome is %v", err)
			}
			b.deliver("second", 0)
			b.receive(1)
		},
		"the_copy_is_forgotten_in_the_end": func(b *fakeTransport) {
			b.must(b.parkSlowly(respondWith(nil)))
			time.Sleep((rememberedLeases + 1) * term)
			b.deliver("second", 0)
			b.receive(1)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newFakeTransport(t, Config{})
				b.onRenew(func() error { return ErrTemporary })
				run(b)
			})
		})
	}
}

// Otherwise a busy consumer would keep a record of every failed message.
func TestACopyWithinItsLeaseIsNotRemembered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFakeTransport(t, Config{})
		b.must(b.parkSlowly(respondWith(nil)))
		b.deliver("second", 0)
		b.receive(1)
	})
}

func TestALeaseThatIsNearlyOverIsRenewedOnArrival(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFakeTransport(t, Config{})
		b.consume(1)
		b.deliver("large", SafeDuration(term)-time.Second)
		l := b.receive(1)[0]
		time.Sleep(term)
		b.must(b.settle(l, broker.FateDone))
	})
}
