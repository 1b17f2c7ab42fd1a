//go:build servers

package rabbitmq_test

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/brake"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/rabbitmq"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/testenv"
	"github.com/holdfast-mq/holdfast/internal/testenv/faultproxy"
)

// A single active consumer prefetches after its hundredth message, where the broker allows that. The faults of these
// tests begin at the message firstFault.
const (
	firstFault   = 110
	fleetBacklog = 250
)

// turnLeaseTime is how long after a lost connection the manual allows a message to start.
const turnLeaseTime = 100 * time.Millisecond

// fleet is the replicas of a service that consumes the numbered messages of "orders", a queue with a single active
// consumer.
type fleet struct {
	*fixture
	caps       broker.Capabilities
	prefetches bool
	cfg        holdfast.ConsumerConfig
	handle     func(r *replica, n, call int) error // call counts the calls for message n, from 1

	mu       sync.Mutex
	replicas []*replica
	running  int
	calls    map[int]int
	done     []int // in the order of their first success
}

type replica struct {
	*runningWorker
	consumer *holdfast.Consumer
	network  *faultproxy.Proxy
}

var errCrash = errors.New("the test cuts this replica off")

func eachFleet(t *testing.T, f func(*fleet)) {
	t.Parallel()
	each(t, func(t *testing.T, r testenv.RabbitMQ) {
		for name, args := range map[string]amqp.Table{
			"classic": {"x-queue-type": "classic"}, "quorum": quorum,
			"limit 5": {"x-queue-type": "quorum", "x-delivery-limit": 5}, "limit 3": {"x-queue-type": "quorum", "x-delivery-limit": 3},
		} {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				p := newFixture(t, r)
				args := maps.Clone(args)
				args["x-single-active-consumer"] = true
				p.declareWith("orders", args)
				p.fill("orders", fleetBacklog)
				s := p.session(p.open(), broker.Subscription{Queue: "orders"})
				caps := s.Capabilities()
				closeSession(p, s)
				f(&fleet{fixture: p, caps: caps, prefetches: caps.FreeRelease && name != "limit 3", calls: map[int]int{}})
			})
		}
	})
}

// run starts two replicas. The first gets no further than its first message until the second waits for its turn.
func (f *fleet) run(handle func(r *replica, n, call int) error) {
	started := make(chan struct{})
	defer close(started)
	f.handle = func(r *replica, n, call int) error {
		<-started
		return handle(r, n, call)
	}
	f.start()
	f.start()
}

func (f *fleet) start() {
	r := &replica{}
	var through string
	r.network, through = faultproxy.Before(f, f.url)
	cfg := f.cfg
	cfg.Queue = "orders"
	cfg.Handler = func(_ context.Context, m *holdfast.Message) error { return f.call(r, m) }
	r.runningWorker = f.runWorker(func(o holdfast.Observer) (_ worker, err error) {
		cfg.Observer = o
		r.consumer, err = holdfast.NewConsumer(f.open(func(c *rabbitmq.Config) { c.URL = through }), cfg)
		return r.consumer, err
	})
	r.wantEvents(holdfast.EventAttached, 1)
	f.replicas = append(f.replicas, r)
}

func (f *fleet) call(r *replica, m *holdfast.Message) error {
	n, _ := strconv.Atoi(string(m.Body))
	f.mu.Lock()
	f.calls[n]++
	call := f.calls[n]
	if f.running++; f.running > 1 {
		f.Errorf("message %d runs beside another", n)
	}
	f.mu.Unlock()
	err := f.handle(r, n, call)
	f.mu.Lock()
	f.running--
	if err == nil && !slices.Contains(f.done, n) {
		f.done = append(f.done, n)
	}
	f.mu.Unlock()
	if errors.Is(err, errCrash) {
		return r.crash()
	}
	return err
}

// crash does to the broker what the death of the process would. The replica then connects again.
func (r *replica) crash() error {
	before := len(r.of(holdfast.EventDetached))
	r.network.Cut()
	testenv.Eventually(r, waitTimeout, "the session has ended", func() bool {
		return len(r.of(holdfast.EventDetached)) > before || len(r.of(holdfast.EventStopping)) > 0
	})
	return nil
}

func (f *fleet) count(kind holdfast.EventKind) (n int) {
	for _, r := range f.replicas {
		n += len(r.of(kind))
	}
	return n
}

// maxFleetCrashes is far more than any test needs. It ends one in which a crashing message is never parked.
const maxFleetCrashes = 50

// wantInOrder waits until all messages have succeeded, in their order, apart from those given. It then stops the fleet.
func (f *fleet) wantInOrder(except ...int) {
	f.Helper()
	var done []int
	// Each crash takes many round trips, so limit the time without progress, and not that of the whole run.
	for crashes := 0; len(done) < fleetBacklog-len(except); {
		crashesBefore, doneBefore := crashes, len(done)
		testenv.Eventually(f, 3*waitTimeout, "another message has succeeded, or a replica has crashed", func() bool {
			crashes = f.count(holdfast.EventDetached)
			f.mu.Lock()
			defer f.mu.Unlock()
			done = slices.DeleteFunc(slices.Clone(f.done), func(n int) bool { return slices.Contains(except, n) })
			return len(done) > doneBefore || crashes > crashesBefore
		})
		if crashes > maxFleetCrashes {
			f.Fatalf("the replicas have crashed %d times", crashes)
		}
	}
	if !slices.IsSorted(done) {
		f.Errorf("the messages ran out of order: %v", done)
	}
}

// wantNoRepeats checks that only the given messages ran more than once, and that no replica lost its session.
func (f *fleet) wantNoRepeats(except ...int) {
	f.Helper()
	for _, r := range f.replicas {
		r.stop()
	}
	for n, calls := range f.calls {
		if calls > 1 && !slices.Contains(except, n) {
			f.Errorf("message %d ran %d times", n, calls)
		}
	}
	if n := f.count(holdfast.EventDetached); n > 0 {
		f.Errorf("the replicas were detached %d times", n)
	}
}

// The connection is lost at any step on the way to a prefetch, and the other replica goes on.
func TestSingleActive_survives_a_cut_while_it_raises_the_prefetch(t *testing.T) {
	t.Parallel()
	each(t, func(t *testing.T, r testenv.RabbitMQ) {
		const rounds, perRound = 30, 6
		p := newFixture(t, r)
		p.declareWith("orders", amqp.Table{"x-queue-type": "quorum", "x-single-active-consumer": true})
		p.fill("orders", rounds*perRound)
		network, through := faultproxy.Before(t, p.url)
		cutOff, direct := p.open(func(c *rabbitmq.Config) { c.URL = through }), p.open()
		for round := range rounds {
			s := p.session(cutOff, broker.Subscription{Queue: "orders"})
			raiser := s.(optional.PrefetchRaiser)
			if !raiser.CanRaisePrefetch() {
				return
			}
			p.consume(s, 1)
			p.receive(s)
			next := p.session(direct, broker.Subscription{Queue: "orders"})
			p.consume(next, 1)
			var cutting sync.WaitGroup
			cutting.Go(func() {
				<-time.After(time.Duration(round) * 8 * time.Millisecond / rounds)
				network.Cut()
			})
			_ = raiser.RaisePrefetch(p.Context(), 3) // the cut may end it
			cutting.Wait()
			_ = p.awaitEnd(s, waitTimeout)
			for i := range perRound {
				d := p.receive(next)
				if got, want := string(d.Message().Body), strconv.Itoa(round*perRound+i); got != want {
					t.Fatalf("%s came in the place of %s", got, want)
				}
				if i == perRound-1 {
					if err := next.Pause(p.Context()); err != nil {
						t.Fatal(err)
					}
				}
				p.mustSettle(d, broker.Settlement{Fate: broker.FateDone})
			}
			closeSession(p, next)
		}
	})
}

// The broker loses the connection behind a load balancer that does not tell the replica, whose handler is busy meanwhile.
func TestSingleActive_runs_no_prefetched_message_after_a_silent_loss(t *testing.T) {
	t.Parallel()
	each(t, func(t *testing.T, r testenv.RabbitMQ) {
		for name, strict := range map[string]bool{"plain": false, "strict": true} {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				p := newFixture(t, r)
				p.declareWith("orders", amqp.Table{"x-queue-type": "quorum", "x-single-active-consumer": true})
				p.fill("orders", fleetBacklog)
				farSide, behindBalancer := faultproxy.Before(t, p.url)
				balancer, through := faultproxy.Before(t, behindBalancer)
				start := func(url string, handle func(n int)) *runningWorker {
					return p.runWorker(func(o holdfast.Observer) (worker, error) {
						return holdfast.NewConsumer(p.open(func(c *rabbitmq.Config) { c.URL = url }), holdfast.ConsumerConfig{
							Queue: "orders", StrictOrder: strict, Observer: o,
							Handler: func(_ context.Context, m *holdfast.Message) error {
								n, _ := strconv.Atoi(string(m.Body))
								handle(n)
								return nil
							},
						})
					})
				}
				var lastOfOld, lastOfNext atomic.Int64
				overtaken := make(chan struct{})
				release := sync.OnceFunc(func() { close(overtaken) })
				defer release()
				old := start(through, func(n int) {
					lastOfOld.Store(int64(n))
					if n == firstFault {
						<-overtaken
					}
				})
				testenv.Eventually(t, 3*waitTimeout, "the old replica is busy", func() bool { return lastOfOld.Load() == firstFault })
				leaseEnd := time.After(turnLeaseTime)
				balancer.Freeze(true)
				defer balancer.Reset()
				farSide.Cut()
				start(p.url, func(n int) { lastOfNext.Store(int64(n)) })
				testenv.Eventually(t, 3*waitTimeout, "the next replica has finished", func() bool { return lastOfNext.Load() == fleetBacklog-1 })
				<-leaseEnd
				release()
				testenv.Eventually(t, 3*waitTimeout, "the old replica has noticed", func() bool { return len(old.of(holdfast.EventDetached)) > 0 })
				if n := lastOfOld.Load(); n != firstFault {
					t.Errorf("the old replica ran the messages %d to %d after newer ones", firstFault+1, n)
				}
			})
		}
	})
}

func TestSingleActive_prefetches_beside_a_waiting_replica(t *testing.T) {
	eachFleet(t, func(f *fleet) {
		reached, checked := make(chan struct{}), make(chan struct{})
		release := sync.OnceFunc(func() { close(checked) })
		defer release()
		f.run(func(_ *replica, n, _ int) error {
			if n == firstFault {
				close(reached)
				<-checked
			}
			return nil
		})
		<-reached
		taken := 1
		if f.prefetches {
			taken = 100
		}
		f.wantDepth("orders", fleetBacklog-firstFault-taken)
		release()
		f.wantInOrder()
		f.wantNoRepeats()
		if n := f.replicas[1].consumer.Books().Received; n > 0 {
			f.Errorf("the waiting replica got %d messages", n)
		}
	})
}

// The replicas take turns. The later pauses come while the messages of the first are still being worked off.
func TestSingleActive_pauses_keep_the_order(t *testing.T) {
	eachFleet(t, func(f *fleet) {
		f.run(func(r *replica, n, _ int) error {
			if n >= firstFault && n <= firstFault+60 && n%10 == 0 {
				for _, other := range f.replicas {
					other.consumer.Resume()
				}
				r.consumer.Pause()
			}
			return nil
		})
		f.wantInOrder()
		f.wantNoRepeats()
	})
}

// There are more deploys than a message may have crashes.
func TestSingleActive_deploys_keep_the_order(t *testing.T) {
	eachFleet(t, func(f *fleet) {
		const deploys = 7
		active := make(chan *replica)
		f.run(func(r *replica, n, call int) error {
			if step := n - firstFault; call == 1 && step >= 0 && step < 10*deploys && step%10 == 0 {
				active <- r
				testenv.Eventually(f, waitTimeout, "the replica stops", func() bool { return len(r.of(holdfast.EventStopping)) > 0 })
			}
			return nil
		})
		for range deploys {
			old := <-active
			f.start()
			old.stop()
		}
		f.wantInOrder()
		f.wantNoRepeats()
	})
}

// Each replica stops as soon as it has become active, while it may still be looking for the oldest message.
func TestSingleActive_quick_deploys_keep_the_order(t *testing.T) {
	eachFleet(t, func(f *fleet) {
		reached := make(chan struct{})
		f.run(func(r *replica, n, call int) error {
			if n == firstFault && call == 1 {
				close(reached)
				testenv.Eventually(f, waitTimeout, "the replica stops", func() bool { return len(r.of(holdfast.EventStopping)) > 0 })
			}
			return nil
		})
		<-reached
		for range 3 {
			f.start()
		}
		for _, r := range f.replicas[:4] {
			r.stop()
		}
		f.wantInOrder()
		f.wantNoRepeats()
	})
}

func TestSingleActive_an_outage_keeps_the_order(t *testing.T) {
	eachFleet(t, func(f *fleet) {
		var over atomic.Bool
		f.run(func(r *replica, n, call int) error {
			if n != firstFault || call > 1 {
				return nil
			}
			return holdfast.Await(errors.New("down"), func(context.Context) error {
				if over.Load() {
					return nil
				}
				return errors.New("still down")
			})
		})
		f.wantInOrder(firstFault) // a message that fails may lose its position
		over.Store(true)
		f.replicas[0].wantEvents(holdfast.EventOutageOver, 1)
		f.wantNoRepeats(firstFault)
	})
}

func TestSingleActive_the_brake_keeps_the_order(t *testing.T) {
	eachFleet(t, func(f *fleet) {
		f.cfg.Brake = brake.Config{Share: 0.01, Min: 3}
		bad := []int{firstFault, firstFault + 1, firstFault + 2}
		f.run(func(r *replica, n, _ int) error {
			if r == f.replicas[0] && n >= firstFault {
				return holdfast.Park(errors.New("a bad release"))
			}
			return nil
		})
		f.wantInOrder(bad...)
		f.wantNoRepeats(bad...)
		if braked, parked := f.count(holdfast.EventBraked), f.count(holdfast.EventParked); braked != 1 || parked != 2 {
			f.Errorf("the brake acted %d times, and %d messages were parked", braked, parked)
		}
	})
}

// The second crash of a message puts it behind those that the first has returned.
func TestSingleActive_crashes_keep_the_order(t *testing.T) {
	eachFleet(t, func(f *fleet) {
		crashing := []int{firstFault, firstFault + 10}
		f.run(func(_ *replica, n, call int) error {
			if call <= 2 && slices.Contains(crashing, n) {
				return errCrash
			}
			return nil
		})
		if f.caps.Counts {
			f.wantInOrder()
		} else {
			f.wantInOrder(crashing...) // a classic queue needs a copy to count a crash
		}
		if n := f.count(holdfast.EventParked); n > 0 {
			f.Errorf("%d messages were parked", n)
		}
	})
}

func TestSingleActive_parks_only_the_messages_that_crash(t *testing.T) {
	eachFleet(t, func(f *fleet) {
		crashing := []int{firstFault, firstFault + 1}
		f.run(func(_ *replica, n, _ int) error {
			if slices.Contains(crashing, n) {
				return errCrash
			}
			return nil
		})
		f.wantInOrder(crashing...)
		f.wantDepth("orders.parked", len(crashing))
		if parked := f.takeNumbers("orders.parked"); !slices.Equal(parked, crashing) {
			f.Errorf("parked %v, want %v", parked, crashing)
		}
	})
}

// Failed messages stay unacknowledged while their copies are refused, here more than a whole prefetch of them.
func TestSingleActive_goes_on_while_copies_are_refused(t *testing.T) {
	eachFleet(t, func(f *fleet) {
		if !f.prefetches {
			return // each failed message would take a handover, which tests of the engine cover
		}
		f.broker.Ctl(f, "set_policy", "-p", f.vhost(), "full", `^orders\.parked$`, `{"max-length":0,"overflow":"reject-publish"}`)
		var failing []int
		for n := range 105 {
			failing = append(failing, firstFault+n)
		}
		f.run(func(_ *replica, n, _ int) error {
			if slices.Contains(failing, n) {
				return holdfast.Park(errors.New("ill"))
			}
			return nil
		})
		f.wantInOrder(failing...)
	})
}
