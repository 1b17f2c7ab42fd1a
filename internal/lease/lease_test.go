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

// bank is a broker that lends what it is given. Its answers are functions, and what it was told is kept in
// order.
type bank struct {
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

func answer(err error) func(func(error)) { return func(done func(error)) { done(err) } }

const term = time.Minute

func lend(t *testing.T, terms Terms, stock ...string) *bank {
	b := &bank{t: t, stock: stock, store: answer(nil), end: answer(nil), back: func() {}}
	b.renewals(func() error { return nil })
	terms.Driver, terms.Lease = "bank", term
	sub := broker.Subscription{Rungs: []time.Duration{time.Hour}, Notify: func(n broker.Notice) { b.notices = append(b.notices, n.Text) }}
	b.session = Open(b, sub, terms, func() {})
	b.session.Start()
	t.Cleanup(func() { b.session.End(broker.ErrClosed); b.session.Wait(context.Background()) })
	return b
}

func (b *bank) renewals(answer func() error) { b.renew.Store(&answer) }

func (b *bank) tell(what string, l *Loan[string]) { b.told = append(b.told, what+" "+l.Raw) }

func (b *bank) Fetch(n int) error {
	began := time.Now()
	time.Sleep(time.Millisecond)
	var list []*Loan[string]
	for len(list) < n && len(b.stock) > 0 {
		key, _, _ := strings.Cut(b.stock[0], "/")
		list = append(list, &Loan[string]{Raw: b.stock[0], Key: key, Since: began})
		b.stock = b.stock[1:]
	}
	b.session.Arrive(list...)
	if len(list) == 0 {
		time.Sleep(time.Second)
	}
	return nil
}

func (b *bank) Store(l *Loan[string], c Copy, done func(error)) {
	b.tell(fmt.Sprintf("store%d", c.To), l)
	b.store(done)
}
func (b *bank) Ack(l *Loan[string], done func(error)) { b.tell("ack", l); b.end(done) }
func (b *bank) Return(l *Loan[string], wait time.Duration, done func(error)) {
	b.tell(fmt.Sprintf("return%v", wait), l)
	b.end(done)
}

func (b *bank) Renew(list []*Loan[string]) []error {
	errs := make([]error, len(list))
	for i := range list {
		errs[i] = (*b.renew.Load())()
	}
	return errs
}

func (*bank) Post(context.Context, string, [][]byte) {}

func (b *bank) GiveBack(_ context.Context, list []*Loan[string]) {
	b.back()
	for _, l := range list {
		b.tell("back", l)
	}
}
func (b *bank) Probe(context.Context) error { return nil }

func (b *bank) take(n int) (list []*Loan[string]) {
	b.t.Helper()
	for range n {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		d, err := b.session.Receive(ctx)
		cancel()
		if err != nil {
			b.t.Fatalf("after %d: %v", len(list), err)
		}
		list = append(list, d.(*Loan[string]))
	}
	return list
}

func (b *bank) consume(prefetch int) {
	b.t.Helper()
	if err := b.session.Consume(context.Background(), prefetch); err != nil {
		b.t.Fatal(err)
	}
}

func (b *bank) settle(l *Loan[string], fate broker.Fate) error {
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

func (b *bank) was(want ...string) {
	b.t.Helper()
	synctest.Wait()
	if !slices.Equal(b.told, want) {
		b.t.Errorf("the broker was told %q, want %q", b.told, want)
	}
}

func TestACopyComesBeforeTheAcknowledgement(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := lend(t, Terms{}, "/1", "/2", "/3")
		b.consume(3)
		list := b.take(3)
		if err := b.settle(list[0], broker.FatePark); err != nil {
			t.Error(err)
		}
		b.store = answer(broker.ErrRefused)
		if err := b.settle(list[1], broker.FatePark); !errors.Is(err, broker.ErrRefused) {
			t.Error(err)
		}
		b.store = answer(nil)
		if err := b.settle(list[1], broker.FatePark); err != nil {
			t.Errorf("what was refused can be settled again: %v", err)
		}
		if err := b.settle(list[1], broker.FatePark); !errors.Is(err, broker.ErrSettled) {
			t.Error(err)
		}
		b.was("store4 /1", "ack /1", "store4 /2", "store4 /2", "ack /2")
		b.store = answer(broker.ErrUnknown)
		if err := b.settle(list[2], broker.FatePark); !errors.Is(err, broker.ErrUnknown) || b.session.Err() == nil {
			t.Errorf("%v, and the session: %v", err, b.session.Err())
		}
	})
}

func TestALeaseThatEndedIsNeitherSettledNorRenewed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := lend(t, Terms{}, "/1", "/2")
		b.renewals(func() error { return ErrBusy })
		b.consume(2)
		l := b.take(1)[0]
		time.Sleep(term)
		if !l.Lapsed() {
			t.Error("it does not say so")
		}
		if err := b.settle(l, broker.FateDone); !errors.Is(err, broker.ErrClosed) {
			t.Error(err)
		}
		b.was()
		if b.session.Err() != nil || b.session.Wanted() != 2 || len(b.notices) == 0 {
			t.Errorf("the session ended with %v, %d are wanted, and said is %q", b.session.Err(), b.session.Wanted(), b.notices)
		}
	})
}

func TestLeasesAreKeptWhileHandlersRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := lend(t, Terms{}, "/1")
		b.consume(1)
		l := b.take(1)[0]
		time.Sleep(10 * term)
		if err := b.settle(l, broker.FateDone); err != nil {
			t.Error(err)
		}
	})
}

// What a broker takes back whatever is asked is not kept for longer.
func TestALeaseHasAnEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := lend(t, Terms{})
		b.consume(1)
		l := &Loan[string]{Raw: "/1", Since: time.Now(), Ends: time.Now().Add(3 * term)}
		b.session.Arrive(l)
		b.take(1)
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
		b := lend(t, Terms{}, "/1", "/2")
		b.consume(2)
		list := b.take(2)
		tries := 0
		b.end = func(done func(error)) {
			if tries++; tries < 4 {
				done(ErrBusy)
				return
			}
			done(nil)
		}
		if err := b.settle(list[0], broker.FateDone); err != nil || tries != 4 {
			t.Errorf("after %d tries: %v", tries, err)
		}
		b.end = answer(ErrBusy)
		if err := b.settle(list[1], broker.FateDone); !errors.Is(err, broker.ErrUnknown) || b.session.Err() == nil {
			t.Errorf("%v, and the session: %v", err, b.session.Err())
		}
	})
}

func TestWhatTheBrokerSaysOfAnEnd(t *testing.T) {
	for _, c := range []struct {
		said, want error
		ends       bool
	}{
		{ErrGone, broker.ErrClosed, false},
		{ErrUnheard, nil, false},
		{broker.ErrClosed, broker.ErrClosed, true},
		{errors.New("?"), broker.ErrUnknown, true},
	} {
		t.Run(c.said.Error(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := lend(t, Terms{}, "/1")
				b.consume(1)
				b.end = answer(c.said)
				if err := b.settle(b.take(1)[0], broker.FateDone); !errors.Is(err, c.want) || err == nil && c.want != nil {
					t.Errorf("%v, want %v", err, c.want)
				}
				if ended := b.session.Err() != nil; ended != c.ends {
					t.Errorf("the session ended: %t", ended)
				}
			})
		})
	}
}

// An end that is told while a renewal is under way would be undone by it.
func TestARenewalAndAnEndExcludeEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := lend(t, Terms{}, "/1")
		answered := make(chan struct{})
		b.renewals(func() error { <-answered; return nil })
		b.consume(1)
		l := b.take(1)[0]
		time.Sleep(term / 2)
		synctest.Wait()
		outcome := make(chan error, 1)
		l.Settle(broker.Settlement{Fate: broker.FateDone}, func(err error) { outcome <- err })
		b.was()
		close(answered)
		if err := <-outcome; err != nil {
			t.Error(err)
		}
		b.was("ack /1")
	})
}

// Whoever was told of the end has dropped the message: as ours it would keep its place of the prefetch for ever. What
// nobody has begun may be run by others. Work that goes on is not given up for an answer that was slow.
func TestARenewalThatIsAnsweredTooLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := lend(t, Terms{}, "/told", "/runs", "/waits")
		b.renewals(func() error { time.Sleep(term / 4); return nil }) // for each of three
		b.consume(3)
		list := b.take(3)
		if list[1].Lapsed() {
			t.Error("it is lapsed from the start")
		}
		time.Sleep(term - time.Second)
		if !list[0].Lapsed() {
			t.Error("it does not say so")
		}
		time.Sleep(term / 2)
		if !list[0].Lapsed() || !list[2].Lapsed() || b.session.Wanted() != 2 {
			t.Errorf("lapsed: %t and %t, and %d are wanted", list[0].Lapsed(), list[2].Lapsed(), b.session.Wanted())
		}
		if err := b.settle(list[1], broker.FateDone); err != nil {
			t.Error(err)
		}
	})
}

// A renewal that arrives after it would hide the message again.
func TestWhatIsBeingRenewedIsGivenBackAfterwards(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := lend(t, Terms{}, "/1")
		answered := make(chan struct{})
		b.renewals(func() error { <-answered; return nil })
		b.consume(1)
		b.take(1)
		time.Sleep(term / 2)
		b.session.End(broker.ErrUnreachable)
		b.was()
		close(answered)
		b.was("back /1")
	})
}

// The goroutine that tells an outcome may be the one that reads all answers.
func TestGivingBackKeepsNobodyWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := lend(t, Terms{}, "/1")
		var stored func(error)
		b.store = func(done func(error)) { stored = done }
		answered := make(chan struct{})
		b.back = func() { <-answered }
		b.consume(1)
		l := b.take(1)[0]
		l.Settle(broker.Settlement{Fate: broker.FatePark, Capture: &broker.Capture{}}, func(error) {})
		b.session.End(broker.ErrUnreachable)
		stored(broker.ErrRefused)
		close(answered)
		b.was("store4 /1", "back /1")
	})
}

func TestOneOfAKeyAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := lend(t, Terms{}, "a/1", "a/2", "a/3", "b/4", "/5")
		b.consume(5)
		list := b.take(3)
		if got := []string{list[0].Raw, list[1].Raw, list[2].Raw}; !slices.Equal(got, []string{"a/1", "b/4", "/5"}) {
			t.Errorf("received %q", got)
		}
		if err := b.settle(list[0], broker.FateDelay); err != nil { // it comes again before the others
			t.Error(err)
		}
		b.was("store2 a/1", "ack a/1")
		if next := b.take(1)[0]; next.Raw != "a/2" {
			t.Errorf("received %q", next.Raw)
		}
	})
}

func TestWhatComesAgainIsNotOvertaken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := lend(t, Terms{Capabilities: broker.Capabilities{Attempts: true}}, "a/1", "a/2", "b/3")
		b.consume(3)
		first := b.take(1)[0]
		if err := b.settle(first, broker.FateDelay); err != nil {
			t.Error(err)
		}
		b.was("return1h0m0s a/1", "back a/2")
		if next := b.take(1)[0]; next.Raw != "b/3" {
			t.Errorf("received %q", next.Raw)
		}
	})
}

// The same when it comes again since its lease ended, or since the broker has refused its end.
func TestWhatIsLostIsNotOvertaken(t *testing.T) {
	for name, lose := range map[string]func(*bank, *Loan[string]) (told []string){
		"by_its_lease": func(b *bank, first *Loan[string]) []string {
			var once sync.Once
			b.renewals(func() (err error) {
				once.Do(func() { err = ErrGone })
				return err
			})
			time.Sleep(term)
			if !first.Lapsed() {
				b.t.Error("it has its lease")
			}
			return nil
		},
		"by_its_end": func(b *bank, first *Loan[string]) []string {
			b.end = answer(ErrGone)
			if err := b.settle(first, broker.FateDone); !errors.Is(err, broker.ErrClosed) {
				b.t.Error(err)
			}
			return []string{"ack a/1"}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := lend(t, Terms{}, "a/1")
				b.consume(3)
				first := b.take(1)[0]
				time.Sleep(term / 4) // so that the next has a lease of its own
				b.session.Arrive(&Loan[string]{Raw: "a/2", Key: "a", Since: time.Now()})
				b.was(append(lose(b, first), "back a/2")...)
			})
		})
	}
}

func TestWhatArrivesBehindOneThatComesAgainGoesBackToo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := lend(t, Terms{Capabilities: broker.Capabilities{Attempts: true}}, "a/1")
		b.consume(2)
		first := b.take(1)[0]
		b.end = func(done func(error)) {
			b.session.Arrive(&Loan[string]{Raw: "a/2", Key: "a", Since: time.Now()})
			done(nil)
		}
		if err := b.settle(first, broker.FateDelay); err != nil {
			t.Error(err)
		}
		b.was("return1h0m0s a/1", "back a/2")
	})
}

// Whoever pauses receives all that comes before he settles any of it.
func TestAPauseEndsWithOneOfAKeyInHand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := lend(t, Terms{}, "a/1", "a/2", "b/3")
		b.consume(3)
		synctest.Wait()
		time.Sleep(time.Second)
		if err := b.session.Pause(context.Background()); err != nil {
			t.Error(err)
		}
		b.take(2)
		if _, err := b.session.Receive(context.Background()); !errors.Is(err, broker.ErrPaused) {
			t.Error(err)
		}
		b.was("back a/2")
	})
}

// Those of one key that wait for each other must not keep others from being asked for.
func TestAKeyStarvesNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := lend(t, Terms{Most: 3}, "a/1", "a/2", "a/3", "b/4")
		b.consume(4)
		b.take(1)
		if next := b.take(1)[0]; next.Raw != "b/4" {
			t.Errorf("received %q", next.Raw)
		}
	})
}

// What may be somebody else's is left alone. Given back, it would come again at once, and be counted each time.
func TestWhatArrivesTooLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := lend(t, Terms{})
		b.consume(2)
		b.session.Arrive(&Loan[string]{Raw: "old", Since: time.Now().Add(-term)})
		b.was()
		b.session.End(broker.ErrUnreachable)
		b.session.Arrive(&Loan[string]{Raw: "new", Since: time.Now()})
		b.was("back new")
	})
}

func TestARenewalThatHangsKeepsNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := lend(t, Terms{}, "/1")
		var once sync.Once
		first := func() { time.Sleep(term / 2 * 3) }
		b.renewals(func() error {
			hang := func() {}
			once.Do(func() { hang = first })
			hang()
			return nil
		})
		b.consume(2)
		b.take(1)
		time.Sleep(term / 2)
		second := &Loan[string]{Raw: "/2", Since: time.Now()}
		b.session.Arrive(second)
		time.Sleep(term * 3 / 4)
		if now := time.Now(); !b.session.Began(now).Equal(now) {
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
				b := lend(t, Terms{}, "/1")
				var asked, under atomic.Int32
				b.renewals(func() error {
					defer func() {
						synctest.Wait()
						if under.Load() > 0 {
							t.Error("a request is still under way, and may undo what comes next")
						}
					}()
					return Insist(t.Context(), term, func(ctx context.Context) (error, bool) {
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
				l := b.take(1)[0]
				time.Sleep(10 * term)
				if err := b.settle(l, broker.FateDone); err != nil {
					t.Error(err)
				}
			})
		})
	}
}

func TestTheEndGivesBackInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := lend(t, Terms{}, "/1", "/2", "/3")
		b.consume(3)
		b.take(1)
		if err := b.session.Close(context.Background()); err != nil {
			t.Error(err)
		}
		b.was("back /1", "back /2", "back /3")
	})
}

func TestADelayThatIsTooLongIsCutAndToldOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := lend(t, Terms{Capabilities: broker.Capabilities{Attempts: true}, Longest: term, Why: "it is so"}, "/1", "/2")
		b.consume(2)
		for _, l := range b.take(2) {
			if err := b.settle(l, broker.FateDelay); err != nil {
				t.Error(err)
			}
		}
		b.was("return1m0s /1", "return1m0s /2")
		if len(b.notices) != 1 || !strings.Contains(b.notices[0], "it is so") {
			t.Errorf("told %q", b.notices)
		}
	})
}

func TestWhatIsLostWhileItWaitsIsNotOvertaken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := lend(t, Terms{})
		b.renewals(func() error { return ErrBusy })
		b.consume(3)
		now := time.Now()
		b.session.Arrive(
			&Loan[string]{Raw: "a/1", Key: "a", Since: now.Add(time.Second - Sure(term))},
			&Loan[string]{Raw: "a/2", Key: "a", Since: now},
			&Loan[string]{Raw: "b/1", Key: "b", Since: now},
		)
		time.Sleep(2 * time.Second) // the first lease is over, and nobody has looked yet
		if l := b.take(1)[0]; l.Raw != "b/1" {
			t.Errorf("%s runs", l.Raw)
		}
		time.Sleep(term / 4)
		b.was("back a/2")
	})
}

func TestWhatIsGoneIsNotCalledRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := lend(t, Terms{}, "/1")
		b.consume(1)
		b.end = answer(errors.Join(ErrGone, broker.ErrRefused))
		if err := b.settle(b.take(1)[0], broker.FateDone); !errors.Is(err, broker.ErrClosed) || errors.Is(err, broker.ErrRefused) {
			t.Error(err)
		}
	})
}

func TestACloseObeysItsDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := lend(t, Terms{}, "/1")
		b.consume(1)
		b.end = func(done func(error)) { time.AfterFunc(time.Hour, func() { done(nil) }) }
		b.take(1)[0].Settle(broker.Settlement{Fate: broker.FateDone}, func(error) {})
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		began := time.Now()
		if err := b.session.Close(ctx); !errors.Is(err, context.DeadlineExceeded) || time.Since(began) > 2*time.Second {
			t.Errorf("%v after %v", err, time.Since(began))
		}
	})
}
