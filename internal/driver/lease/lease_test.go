package lease

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

// fakeTransport delivers the messages it is given. Functions supply its responses, and it records calls in order.
type fakeTransport struct {
	t       *testing.T
	session *Session[string]
	stock   []string // "key/name"
	told    []string
	notices []string

	store func(done func(error))
	end   func(done func(error)) // of an Ack or Return
	renew atomic.Pointer[func() error]
	back  func()
}

func respondWith(err error) func(func(error)) { return func(done func(error)) { done(err) } }

const term = time.Minute

func newFakeTransport(t *testing.T, terms Config, stock ...string) *fakeTransport {
	b := &fakeTransport{t: t, stock: stock, store: respondWith(nil), end: respondWith(nil), back: func() {}}
	b.onRenew(func() error { return nil })
	terms.Driver, terms.Lease = "bank", term
	sub := broker.Subscription{Rungs: []time.Duration{time.Hour}, Notify: func(n broker.Notice) { b.notices = append(b.notices, n.Text) }}
	b.session = Open(b, sub, terms, func() {})
	b.session.Start()
	t.Cleanup(func() { b.session.End(broker.ErrClosed); b.session.Wait(context.Background()) })
	return b
}

func (b *fakeTransport) onRenew(answer func() error) { b.renew.Store(&answer) }

func (b *fakeTransport) record(what string, l *Delivery[string]) {
	b.told = append(b.told, what+" "+l.Raw)
}

func (b *fakeTransport) Fetch(n int) error {
	began := time.Now()
	time.Sleep(time.Millisecond)
	var list []*Delivery[string]
	for len(list) < n && len(b.stock) > 0 {
		key, _, _ := strings.Cut(b.stock[0], "/")
		list = append(list, &Delivery[string]{Raw: b.stock[0], Key: key, FetchedAt: began})
		b.stock = b.stock[1:]
	}
	b.session.Enqueue(list...)
	if len(list) == 0 {
		time.Sleep(time.Second)
	}
	return nil
}

func (b *fakeTransport) StoreCopy(l *Delivery[string], c Copy, done func(error)) {
	b.record(fmt.Sprintf("store%d", c.To), l)
	b.store(done)
}

func (b *fakeTransport) Ack(l *Delivery[string], done func(error)) { b.record("ack", l); b.end(done) }

func (b *fakeTransport) Nack(l *Delivery[string], wait time.Duration, done func(error)) {
	b.record(fmt.Sprintf("return%v", wait), l)
	b.end(done)
}

func (b *fakeTransport) Renew(list []*Delivery[string]) []error {
	errs := make([]error, len(list))
	for i := range list {
		errs[i] = (*b.renew.Load())()
	}
	return errs
}

func (*fakeTransport) SendReceipts(context.Context, string, [][]byte) {}

func (b *fakeTransport) Release(_ context.Context, list []*Delivery[string]) {
	b.back()
	for _, l := range list {
		b.record("back", l)
	}
}
func (b *fakeTransport) Probe(context.Context) error { return nil }

func (b *fakeTransport) receive(n int) (list []*Delivery[string]) {
	b.t.Helper()
	for range n {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		d, err := b.session.Receive(ctx)
		cancel()
		if err != nil {
			b.t.Fatalf("after %d: %v", len(list), err)
		}
		list = append(list, d.(*Delivery[string]))
	}
	return list
}

func (b *fakeTransport) consume(prefetch int) {
	b.t.Helper()
	if err := b.session.Consume(context.Background(), prefetch); err != nil {
		b.t.Fatal(err)
	}
}

func (b *fakeTransport) settle(l *Delivery[string], fate broker.Fate) error {
	outcome := make(chan error, 1)
	set := broker.Settlement{Fate: fate}
	if fate == broker.FatePark {
		set.Capture = &broker.Capture{}
	}
	if fate == broker.FateDelay {
		set.Delay = time.Hour
	}
	l.Settle(set, func(err error) { outcome <- err })
	return <-outcome
}

func (b *fakeTransport) wantCalls(want ...string) {
	b.t.Helper()
	synctest.Wait()
	if !slices.Equal(b.told, want) {
		b.t.Errorf("the broker was told %q, want %q", b.told, want)
	}
}

func TestACopyComesBeforeTheAcknowledgement(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFakeTransport(t, Config{}, "/1", "/2", "/3")
		b.consume(3)
		list := b.receive(3)
		if err := b.settle(list[0], broker.FatePark); err != nil {
			t.Error(err)
		}
		b.store = respondWith(broker.ErrRefused)
		if err := b.settle(list[1], broker.FatePark); !errors.Is(err, broker.ErrRefused) {
			t.Error(err)
		}
		b.store = respondWith(nil)
		if err := b.settle(list[1], broker.FatePark); err != nil {
			t.Errorf("what was refused can be settled again: %v", err)
		}
		if err := b.settle(list[1], broker.FatePark); !errors.Is(err, broker.ErrSettled) {
			t.Error(err)
		}
		b.wantCalls("store4 /1", "ack /1", "store4 /2", "store4 /2", "ack /2")
		b.store = respondWith(broker.ErrUnknown)
		if err := b.settle(list[2], broker.FatePark); !errors.Is(err, broker.ErrUnknown) || b.session.Err() == nil {
			t.Errorf("%v, and the session: %v", err, b.session.Err())
		}
	})
}

func TestALeaseThatEndedIsNeitherSettledNorRenewed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFakeTransport(t, Config{}, "/1", "/2")
		b.onRenew(func() error { return ErrTemporary })
		b.consume(2)
		l := b.receive(1)[0]
		time.Sleep(term)
		if !l.Lapsed() {
			t.Error("it does not say so")
		}
		if err := b.settle(l, broker.FateDone); !errors.Is(err, broker.ErrClosed) {
			t.Error(err)
		}
		b.wantCalls()
		if b.session.Err() != nil || b.session.FreeSlots() != 2 || len(b.notices) == 0 {
			t.Errorf("the session ended with %v, %d are wanted, and said is %q", b.session.Err(), b.session.FreeSlots(), b.notices)
		}
	})
}

func TestLeasesAreKeptWhileHandlersRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFakeTransport(t, Config{}, "/1")
		b.consume(1)
		l := b.receive(1)[0]
		time.Sleep(10 * term)
		if err := b.settle(l, broker.FateDone); err != nil {
			t.Error(err)
		}
	})
}

// Renewals stop at the broker's own deadline.
func TestRenewalsStopAtTheirDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFakeTransport(t, Config{})
		b.consume(1)
		l := &Delivery[string]{Raw: "/1", FetchedAt: time.Now(), RenewUntil: time.Now().Add(3 * term)}
		b.session.Enqueue(l)
		b.receive(1)
		time.Sleep(2 * term)
		if l.Lapsed() {
			t.Error("it was not kept")
		}
		time.Sleep(term)
		if !l.Lapsed() {
			t.Error("it is kept for longer than there is a lease")
		}
	})
}

func TestABrokerThatIsBusyIsAskedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFakeTransport(t, Config{}, "/1", "/2")
		b.consume(2)
		list := b.receive(2)
		tries := 0
		b.end = func(done func(error)) {
			if tries++; tries < 4 {
				done(ErrTemporary)
				return
			}
			done(nil)
		}
		if err := b.settle(list[0], broker.FateDone); err != nil || tries != 4 {
			t.Errorf("after %d tries: %v", tries, err)
		}
		b.end = respondWith(ErrTemporary)
		if err := b.settle(list[1], broker.FateDone); !errors.Is(err, broker.ErrUnknown) || b.session.Err() == nil {
			t.Errorf("%v, and the session: %v", err, b.session.Err())
		}
	})
}

func TestSettlementResponsesAreClassified(t *testing.T) {
	for _, c := range []struct {
		said, want error
		ends       bool
	}{
		{ErrLeaseLost, broker.ErrClosed, false},
		{ErrNoResponse, nil, false},
		{broker.ErrClosed, broker.ErrClosed, true},
		{errors.New("?"), broker.ErrUnknown, true},
	} {
		t.Run(c.said.Error(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newFakeTransport(t, Config{}, "/1")
				b.consume(1)
				b.end = respondWith(c.said)
				if err := b.settle(b.receive(1)[0], broker.FateDone); !errors.Is(err, c.want) || err == nil && c.want != nil {
					t.Errorf("%v, want %v", err, c.want)
				}
				if ended := b.session.Err() != nil; ended != c.ends {
					t.Errorf("the session ended: %t", ended)
				}
			})
		})
	}
}

// A renewal in flight would undo the settlement.
func TestASettlementWaitsForAPendingRenewal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFakeTransport(t, Config{}, "/1")
		answered := make(chan struct{})
		b.onRenew(func() error { <-answered; return nil })
		b.consume(1)
		l := b.receive(1)[0]
		time.Sleep(term / 2)
		synctest.Wait()
		outcome := make(chan error, 1)
		l.Settle(broker.Settlement{Fate: broker.FateDone}, func(err error) { outcome <- err })
		b.wantCalls()
		close(answered)
		if err := <-outcome; err != nil {
			t.Error(err)
		}
		b.wantCalls("ack /1")
	})
}

// A caller that saw the lease expire has dropped the message, which would otherwise keep its prefetch slot for ever.
// Unstarted messages go to other consumers. Running work survives a slow response.
func TestARenewalThatIsAnsweredTooLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFakeTransport(t, Config{}, "/told", "/runs", "/waits")
		b.onRenew(func() error { time.Sleep(term / 4); return nil }) // for each of three
		b.consume(3)
		list := b.receive(3)
		if list[1].Lapsed() {
			t.Error("it is lapsed from the start")
		}
		time.Sleep(term - time.Second)
		if !list[0].Lapsed() {
			t.Error("it does not say so")
		}
		time.Sleep(term / 2)
		if !list[0].Lapsed() || !list[2].Lapsed() || b.session.FreeSlots() != 2 {
			t.Errorf("lapsed: %t and %t, and %d are wanted", list[0].Lapsed(), list[2].Lapsed(), b.session.FreeSlots())
		}
		if err := b.settle(list[1], broker.FateDone); err != nil {
			t.Error(err)
		}
	})
}

// A renewal that arrives after it would hide the message again.
func TestAReleaseWaitsForAPendingRenewal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFakeTransport(t, Config{}, "/1")
		answered := make(chan struct{})
		b.onRenew(func() error { <-answered; return nil })
		b.consume(1)
		b.receive(1)
		time.Sleep(term / 2)
		b.session.End(broker.ErrUnreachable)
		b.wantCalls()
		close(answered)
		b.wantCalls("back /1")
	})
}

// The goroutine that tells an outcome may be the one that reads all answers.
func TestReleaseDoesNotBlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFakeTransport(t, Config{}, "/1")
		var stored func(error)
		b.store = func(done func(error)) { stored = done }
		answered := make(chan struct{})
		b.back = func() { <-answered }
		b.consume(1)
		l := b.receive(1)[0]
		l.Settle(broker.Settlement{Fate: broker.FatePark, Capture: &broker.Capture{}}, func(error) {})
		b.session.End(broker.ErrUnreachable)
		stored(broker.ErrRefused)
		close(answered)
		b.wantCalls("store4 /1", "back /1")
	})
}

func TestOneMessagePerKeyRunsAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFakeTransport(t, Config{}, "a/1", "a/2", "a/3", "b/4", "/5")
		b.consume(5)
		list := b.receive(3)
		if got := []string{list[0].Raw, list[1].Raw, list[2].Raw}; !slices.Equal(got, []string{"a/1", "b/4", "/5"}) {
			t.Errorf("received %q", got)
		}
		if err := b.settle(list[0], broker.FateDelay); err != nil { // it comes again before the others
			t.Error(err)
		}
		b.wantCalls("store2 a/1", "ack a/1")
		if next := b.receive(1)[0]; next.Raw != "a/2" {
			t.Errorf("received %q", next.Raw)
		}
	})
}

func TestANackedMessageIsNotOvertaken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFakeTransport(t, Config{Capabilities: broker.Capabilities{Attempts: true}}, "a/1", "a/2", "b/3")
		b.consume(3)
		first := b.receive(1)[0]
		if err := b.settle(first, broker.FateDelay); err != nil {
			t.Error(err)
		}
		b.wantCalls("return1h0m0s a/1", "back a/2")
		if next := b.receive(1)[0]; next.Raw != "b/3" {
			t.Errorf("received %q", next.Raw)
		}
	})
}

// The same when it comes again since its lease ended, or since the broker has refused its end.
func TestAMessageWithALostLeaseIsNotOvertaken(t *testing.T) {
	for name, lose := range map[string]func(*fakeTransport, *Delivery[string]) (told []string){
		"by_its_lease": func(b *fakeTransport, first *Delivery[string]) []string {
			var once sync.Once
			b.onRenew(func() (err error) {
				once.Do(func() { err = ErrLeaseLost })
				return err
			})
			time.Sleep(term)
			if !first.Lapsed() {
				b.t.Error("it has its lease")
			}
			return nil
		},
		"by_its_end": func(b *fakeTransport, first *Delivery[string]) []string {
			b.end = respondWith(ErrLeaseLost)
			if err := b.settle(first, broker.FateDone); !errors.Is(err, broker.ErrClosed) {
				b.t.Error(err)
			}
			return []string{"ack a/1"}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newFakeTransport(t, Config{}, "a/1")
				b.consume(3)
				first := b.receive(1)[0]
				time.Sleep(term / 4) // so that the next has a lease of its own
				b.session.Enqueue(&Delivery[string]{Raw: "a/2", Key: "a", FetchedAt: time.Now()})
				b.wantCalls(append(lose(b, first), "back a/2")...)
			})
		})
	}
}

func TestMessagesBehindANackedOneAreReleased(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFakeTransport(t, Config{Capabilities: broker.Capabilities{Attempts: true}}, "a/1")
		b.consume(2)
		first := b.receive(1)[0]
		b.end = func(done func(error)) {
			b.session.Enqueue(&Delivery[string]{Raw: "a/2", Key: "a", FetchedAt: time.Now()})
			done(nil)
		}
		if err := b.settle(first, broker.FateDelay); err != nil {
			t.Error(err)
		}
		b.wantCalls("return1h0m0s a/1", "back a/2")
	})
}

// A pausing consumer receives everything before it settles anything.
func TestPauseCompletesWhileAKeyIsBlocked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFakeTransport(t, Config{}, "a/1", "a/2", "b/3")
		b.consume(3)
		synctest.Wait()
		time.Sleep(time.Second)
		if err := b.session.Pause(context.Background()); err != nil {
			t.Error(err)
		}
		b.receive(2)
		if _, err := b.session.Receive(context.Background()); !errors.Is(err, broker.ErrPaused) {
			t.Error(err)
		}
		b.wantCalls("back a/2")
	})
}

// Those of one key that wait for each other must not keep others from being asked for.
func TestABlockedKeyDoesNotStopFetching(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFakeTransport(t, Config{MaxFetch: 3}, "a/1", "a/2", "a/3", "b/4")
		b.consume(4)
		b.receive(1)
		if next := b.receive(1)[0]; next.Raw != "b/4" {
			t.Errorf("received %q", next.Raw)
		}
	})
}

// Another consumer may hold the message. A release would redeliver it at once, and count each time.
func TestAMessageThatArrivesExpiredIsLeftAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFakeTransport(t, Config{})
		b.consume(2)
		b.session.Enqueue(&Delivery[string]{Raw: "old", FetchedAt: time.Now().Add(-term)})
		b.wantCalls()
		b.session.End(broker.ErrUnreachable)
		b.session.Enqueue(&Delivery[string]{Raw: "new", FetchedAt: time.Now()})
		b.wantCalls("back new")
	})
}

func TestAHungRenewalDoesNotBlockOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFakeTransport(t, Config{}, "/1")
		var once sync.Once
		first := func() { time.Sleep(term / 2 * 3) }
		b.onRenew(func() error {
			hang := func() {}
			once.Do(func() { hang = first })
			hang()
			return nil
		})
		b.consume(2)
		b.receive(1)
		time.Sleep(term / 2)
		second := &Delivery[string]{Raw: "/2", FetchedAt: time.Now()}
		b.session.Enqueue(second)
		time.Sleep(term * 3 / 4)
		if now := time.Now(); !b.session.PushedLeaseStart(now).Equal(now) {
			t.Error("it is taken for a standstill of the process")
		}
		time.Sleep(term / 2)
		if second.Lapsed() {
			t.Error("another lease was not renewed")
		}
	})
}

// One request that is not answered costs no lease, and neither does a broker that is slow.
func TestALeaseSurvivesRenewalsThat(t *testing.T) {
	for name, takes := range map[string]func(n int) time.Duration{
		"are_not_answered": func(n int) time.Duration { return time.Duration(n%2) * 2 * term },
		"are_slow":         func(int) time.Duration { return term / 3 },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newFakeTransport(t, Config{}, "/1")
				var asked, under atomic.Int32
				b.onRenew(func() error {
					defer func() {
						synctest.Wait()
						if under.Load() > 0 {
							t.Error("a request is still under way, and may undo what comes next")
						}
					}()
					return Hedge(t.Context(), term, func(ctx context.Context) (error, bool) {
						under.Add(1)
						defer under.Add(-1)
						select {
						case <-time.After(takes(int(asked.Add(1)))):
						case <-ctx.Done():
						}
						return nil, true
					})
				})
				b.consume(1)
				l := b.receive(1)[0]
				time.Sleep(10 * term)
				if err := b.settle(l, broker.FateDone); err != nil {
					t.Error(err)
				}
			})
		})
	}
}

func TestEndReleasesInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFakeTransport(t, Config{}, "/1", "/2", "/3")
		b.consume(3)
		b.receive(1)
		if err := b.session.Close(context.Background()); err != nil {
			t.Error(err)
		}
		b.wantCalls("back /1", "back /2", "back /3")
	})
}

func TestALongDelayIsCappedWithOneWarning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFakeTransport(t, Config{Capabilities: broker.Capabilities{Attempts: true}, MaxDelay: term, MaxDelayReason: "it is so"}, "/1", "/2")
		b.consume(2)
		for _, l := range b.receive(2) {
			if err := b.settle(l, broker.FateDelay); err != nil {
				t.Error(err)
			}
		}
		b.wantCalls("return1m0s /1", "return1m0s /2")
		if len(b.notices) != 1 || !strings.Contains(b.notices[0], "it is so") {
			t.Errorf("told %q", b.notices)
		}
	})
}

func TestAnExpiredUnreadMessageIsNotOvertaken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFakeTransport(t, Config{})
		b.onRenew(func() error { return ErrTemporary })
		b.consume(3)
		now := time.Now()
		b.session.Enqueue(
			&Delivery[string]{Raw: "a/1", Key: "a", FetchedAt: now.Add(time.Second - SafeDuration(term))},
			&Delivery[string]{Raw: "a/2", Key: "a", FetchedAt: now},
			&Delivery[string]{Raw: "b/1", Key: "b", FetchedAt: now},
		)
		time.Sleep(2 * time.Second) // the first lease is over, and the session has not noticed yet
		if l := b.receive(1)[0]; l.Raw != "b/1" {
			t.Errorf("%s runs", l.Raw)
		}
		time.Sleep(term / 4)
		b.wantCalls("back a/2")
	})
}

func TestALostLeaseIsNotReportedAsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFakeTransport(t, Config{}, "/1")
		b.consume(1)
		b.end = respondWith(errors.Join(ErrLeaseLost, broker.ErrRefused))
		if err := b.settle(b.receive(1)[0], broker.FateDone); !errors.Is(err, broker.ErrClosed) || errors.Is(err, broker.ErrRefused) {
			t.Error(err)
		}
	})
}

func TestACloseObeysItsDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFakeTransport(t, Config{}, "/1")
		b.consume(1)
		b.end = func(done func(error)) { time.AfterFunc(time.Hour, func() { done(nil) }) }
		b.receive(1)[0].Settle(broker.Settlement{Fate: broker.FateDone}, func(error) {})
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		began := time.Now()
		if err := b.session.Close(ctx); !errors.Is(err, context.DeadlineExceeded) || time.Since(began) > 2*time.Second {
			t.Errorf("%v after %v", err, time.Since(began))
		}
	})
}
