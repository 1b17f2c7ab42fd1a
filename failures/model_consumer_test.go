package failures

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/brake"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
)

// brokerCopy is a copy of the message on the broker. The broker has it until it is acknowledged.
type brokerCopy struct {
	place copyLocation
	deliveryFacts

	// What has really happened on its way, whatever its headers say: retries, laps, and runs in a row without a
	// settlement.
	retries, laps, deaths uint8
}

// deliveryFacts is all that a consumer learns about a delivery.
type deliveryFacts struct {
	failureCounts
	returns   uint8 // what the broker has counted, from 0
	replay    uint8 // the stored message of which it is a replay, or 0
	verdict   verdict
	objection uint8 // the broker's first answer, as an index of objections
}

// failureCounts is the counts in the failure headers. It is zero if there are none.
type failureCounts struct{ attempt, lap, crashes, wait uint8 }

type copyLocation uint8

const (
	nowhere copyLocation = iota
	inQueue
	unacknowledged // a consumer has chosen its fate
	copied         // the broker has its copy, too
	onRung
	inHold
	parked
	drained // the store has committed it
)

func (l brokerCopy) String() string {
	where := [...]string{"", "in the queue", "in hand", "in hand and copied", "on a rung", "in the hold", "parked", "parked and stored"}[l.place]
	if l.attempt == 0 {
		return "a copy is " + where
	}
	return fmt.Sprintf("a copy with attempt %d, lap %d, crashes %d is %s", l.attempt, l.lap, l.crashes, where)
}

func (l brokerCopy) underWay() bool { return !oneOf(l.place, nowhere, inQueue, parked) }

func (l brokerCopy) order() (n uint64) {
	for _, v := range [...]uint8{uint8(l.place), l.attempt, l.lap, l.crashes, l.wait, l.returns, l.replay, uint8(l.verdict), l.objection, l.retries, l.laps, l.deaths} {
		n = n<<5 | uint64(v)
	}
	return n
}

type verdict uint8

const (
	succeeds verdict = iota
	fails
	holds
	parks
	discards
	delays
	suspects
	awaits
	brakes // this and those below may spend nothing and could happen for ever, so they count as faults
	stops
	restarts
)

var (
	errHandler = errors.New("the handler has failed")
	errOutage  = holdfast.Await(errHandler, func(context.Context) error { return errHandler })
)

var verdicts = [...]struct {
	what string
	err  error
}{
	succeeds: {"succeeds", nil},
	fails:    {"fails", errHandler},
	holds:    {"asks for a hold", holdfast.Hold(errHandler)},
	parks:    {"asks to park it", holdfast.Park(errHandler)},
	discards: {"discards it", holdfast.Discard(errHandler)},
	delays:   {"asks for a wait of two rungs", holdfast.RetryAfter(errHandler, 2*time.Second)},
	suspects: {"suspects it of a crash", holdfast.Suspect(errHandler)},
	awaits:   {"meets an outage", errOutage},
	brakes:   {"asks to park it, which trips the brake", holdfast.Park(errHandler)},
	stops:    {"is cut off by a stop", context.Canceled},
	restarts: {"meets an outage that is older than its process", errOutage},
}

var objections = []error{nil, broker.ErrRefused, broker.ErrUnrouted, broker.ErrUnsupported}

func (m *model) overLimit(l *brokerCopy) string {
	deaths := m.policy.Crashes
	if m.broker.Attempts { // such a broker cannot tell a crash from a retry until the backoff schedule is used up
		deaths += len(m.policy.Ladder)
	}
	switch {
	case int(l.retries) > len(m.policy.Ladder):
		return "a copy was retried more often than the ladder allows"
	case int(l.laps) > m.policy.Laps:
		return "a copy has made more laps than the policy allows"
	case int(l.deaths) > deaths:
		return "a copy has run and crashed more often than the policy allows"
	}
	return ""
}

// copySteps adds what can happen to l. w is the state without it.
func (m *model) copySteps(w modelState, l brokerCopy) {
	switch l.place {
	case inQueue:
		m.deliver(w, l)
	case unacknowledged:
		m.copyOrEnd(w, l)
	case copied:
		m.acknowledge(w, l)
	case onRung, inHold:
		back := l
		back.place = inQueue
		m.may("a wait is over", w.with(back))
		if w.faults < m.faults { // otherwise there may be no room for both
			m.may("a wait is over, and the acknowledgement of the return is lost", w.with(back).with(l).fault())
		}
	case parked, drained:
		m.drain(w, l)
	}
}

func (m *model) deliver(w modelState, l brokerCopy) {
	for _, v := range m.verdicts {
		to := w
		l.place, l.verdict = unacknowledged, v
		s := m.settlement(l.deliveryFacts)
		if s.ran && v >= brakes {
			to = to.fault()
		}
		to.processed = to.processed || s.ran && oneOf(v, succeeds, discards)
		m.steps = append(m.steps, step{s.what, to.with(l), s.wrong})
		if !s.ran {
			return // the verdict does not matter
		}
	}
}

// copyOrEnd is the driver's half of a settlement.
func (m *model) copyOrEnd(w modelState, l brokerCopy) {
	s := m.settlement(l.deliveryFacts)
	switch {
	case s.fate == broker.FateRelease && s.stamp == failureCounts{}:
		m.may("the consumer releases it", w.with(m.returned(l, !m.broker.FreeRelease)))
	case s.fate == broker.FateDelay && m.broker.Attempts:
		hidden := m.returned(l.withCost(s), true)
		hidden.place = onRung
		m.may("the broker hides it for a while", w.with(hidden).receipt(l.replay, s.receipt))
	case oneOf(s.fate, broker.FateDone, broker.FateDiscard):
		m.acknowledge(w, l)
		return
	default:
		m.publishCopy(w, l, s)
	}
	if m.flaw != ackBeforeConfirm {
		w = w.with(m.unsettled(l))
	}
	m.may("the consumer dies or loses its connection, and the broker has got no copy", w.fault())
}

func (m *model) publishCopy(w modelState, l brokerCopy, s *settlement) {
	c := l.withCost(s)
	c.place, c.deliveryFacts = destinations[s.fate], deliveryFacts{failureCounts: s.stamp, replay: l.replay}
	if c.place == parked { // its counts steer nothing any more
		c = brokerCopy{place: parked, deliveryFacts: deliveryFacts{replay: l.replay}}
	}
	if m.flaw == countInMemory {
		c.failureCounts = failureCounts{}
	}
	original := l
	original.place = copied
	m.may("the broker stores the copy", w.with(original).with(c))
	if l.objection != 0 {
		return
	}
	for i, what := range []string{"the broker refuses the copy", "no queue takes the copy", "the broker can never take this copy"} {
		l.objection = uint8(i + 1)
		if m.flaw == ignoreReturn && errors.Is(objections[l.objection], broker.ErrUnrouted) {
			m.may(what+", and the driver takes the confirm for success", w.with(original).fault())
		}
		m.steps = append(m.steps, step{what, w.with(l).fault(), m.settlement(l.deliveryFacts).wrong})
	}
}

var destinations = [...]copyLocation{broker.FateDelay: onRung, broker.FateHold: inHold, broker.FatePark: parked, broker.FateRelease: inQueue}

func (m *model) acknowledge(w modelState, l brokerCopy) {
	told := w.receipt(l.replay, m.settlement(l.deliveryFacts).receipt)
	m.may("the consumer acknowledges the delivery", told)
	m.may("the consumer's acknowledgement is lost", told.with(m.unsettled(l)).fault())
	m.may("the consumer dies or misses the confirm, before it acknowledges", w.with(m.unsettled(l)).fault())
}

// withCost notes what a settlement costs.
func (l brokerCopy) withCost(s *settlement) brokerCopy {
	if !s.ran {
		return l
	}
	switch {
	case s.fate == broker.FateDelay:
		l.retries++
	case s.fate == broker.FateHold, s.fate == broker.FateRelease && l.verdict == awaits && s.stamp != failureCounts{}:
		l.laps++
	}
	l.deaths = 0
	return l
}

// unsettled is a delivery that the broker takes back.
func (m *model) unsettled(l brokerCopy) brokerCopy {
	if m.settlement(l.deliveryFacts).ran {
		l.deaths++
	}
	return m.returned(l, m.flaw != crashIsFree)
}

func (m *model) returned(l brokerCopy, charged bool) brokerCopy {
	if charged && (m.broker.Counts || l.returns == 0) {
		l.returns++
	}
	l.place, l.verdict, l.objection = inQueue, 0, 0
	return l
}

// settlement records what the real consumer does with a delivery.
type settlement struct {
	ran      bool
	fate     broker.Fate
	stamp    failureCounts
	receipt  broker.Fate // that it sends once the settlement has succeeded
	counters holdfast.Books
	inPlace  int64 // retries that waited in the consumer, which counters leaves out

	what, wrong string
}

func (m *model) settlement(j deliveryFacts) *settlement {
	if s := m.settlements[j]; s != nil {
		return s
	}
	s, doubt := m.consume(j, nil), m.consume(j, broker.ErrUnknown)
	s.what = fmt.Sprintf("a consumer takes a copy and does not run it (fate: %s)", s.fate)
	if s.ran {
		s.what = fmt.Sprintf("a consumer takes a copy, and the handler %s (fate: %s)", verdicts[j.verdict].what, s.fate)
	}
	b := s.counters
	counted := [...]int64{0, b.Done, b.Delayed, b.Held, b.Parked, b.Discarded, b.Released}[s.fate]
	if !b.Balanced() || b.Received != 1 || counted != 1 {
		s.wrong = fmt.Sprintf("the consumer's books are wrong after the settlement: %+v", b)
	}
	if doubt.counters != (holdfast.Books{Received: 1, Released: 1}) || doubt.receipt != 0 && (doubt.inPlace == 0 || doubt.receipt != broker.FateDelay) {
		s.wrong = fmt.Sprintf("without a confirm, the consumer has the books %+v and sends the receipt %q", doubt.counters, doubt.receipt)
	}
	if s.inPlace > m.retriesInPlace(j) {
		s.wrong = fmt.Sprintf("the consumer has counted %d retries only in memory", s.inPlace)
	}
	m.settlements[j] = s
	return s
}

// retriesInPlace is how many retries may go without a copy: the remaining ones, in the first delivery of a message that is too large.
func (m *model) retriesInPlace(j deliveryFacts) int64 {
	if j.returns > 0 || !errors.Is(objections[j.objection], broker.ErrUnsupported) {
		return 0
	}
	return int64(len(m.policy.Ladder)+1) - int64(max(j.attempt, 1))
}

// consume gives one delivery to a real consumer, on a clock that costs no time. outcome is the broker's last answer.
func (m *model) consume(j deliveryFacts, outcome error) *settlement {
	p := &fakeDelivery{model: m, job: j, answers: []error{outcome}}
	if j.objection != 0 {
		p.answers = []error{objections[j.objection], outcome}
	}
	synctest.Test(m.t, func(t *testing.T) {
		ctx, stop := context.WithTimeout(t.Context(), 5*time.Second) // enough to try a refused copy again
		defer stop()
		cfg := holdfast.ConsumerConfig{Queue: modelQueue, Policy: m.policy, Grace: time.Millisecond, Observer: noopObserver{}}
		cfg.Handler = func(ctx context.Context, got *holdfast.Message) error {
			if got.ID == earlierID {
				return nil
			}
			if p.ran = true; j.verdict == stops {
				stop()
				<-ctx.Done()
			}
			return verdicts[j.verdict].err
		}
		if j.verdict == brakes {
			cfg.Brake = brake.Config{Share: 0.5, Min: 1}
		}
		empty := membroker.New()
		defer empty.Close()
		empty.DeclareQueue(modelQueue)
		if j.verdict == awaits {
			p.earlier = 1
			if err := empty.Publish(ctx, broker.Target{Queue: modelQueue}, &broker.Message{ID: earlierID}); err != nil {
				t.Fatal(err)
			}
		}
		var err error
		if p.consumer, err = holdfast.NewConsumer(fakeBroker{empty, p}, cfg); err == nil {
			err = p.consumer.Run(ctx)
		}
		if err != nil {
			t.Fatal(err)
		}
		if p.counters = p.books(); len(p.answers) > 0 { // it has left the delivery to the end of the session
			p.fate, p.stamp = broker.FateRelease, failureCounts{}
		}
	})
	return &p.settlement
}

// earlierID is a message whose success shows a consumer that the next outage is a new one.
const earlierID = "earlier"

type noopObserver struct{}

func (noopObserver) Observe(holdfast.Event) {}

// fakeDelivery is the delivery that deliveryFacts describe. It notes what the consumer does with it.
type fakeDelivery struct {
	settlement
	model    *model
	job      deliveryFacts
	answers  []error
	consumer *holdfast.Consumer
	message  *broker.Message
	earlier  int64 // messages that succeed before this one
}

func (p *fakeDelivery) Message() *broker.Message { return p.message }
func (p *fakeDelivery) Lapsed() bool             { return false }

// books leaves out retries in place. Each must count as a delivery that was delayed.
func (p *fakeDelivery) books() holdfast.Books {
	b := p.consumer.Books()
	b.Received -= p.earlier
	b.Done -= p.earlier
	p.inPlace = b.Received - 1
	b.Received, b.Delayed = 1, b.Delayed-p.inPlace
	return b
}

func (p *fakeDelivery) Facts() broker.Facts {
	f := broker.Facts{Redelivered: p.job.returns > 0, Unstamped: p.job.returns > 0 && !p.model.broker.Counts}
	if s := p.job.failureCounts; s != (failureCounts{}) {
		f.Capture = &broker.Capture{Attempt: int(s.attempt), Lap: int(s.lap), Crashes: int(s.crashes), Wait: time.Duration(s.wait) * time.Second}
	}
	p.message.Attempt, f.Crashes = broker.Count(f.Capture, int(p.job.returns)+1, p.model.broker.Attempts)
	return f
}

func (p *fakeDelivery) Settle(s broker.Settlement, done func(error)) {
	if b := p.books(); b != (holdfast.Books{Received: 1, InFlight: 1}) {
		p.wrong = fmt.Sprintf("the consumer's books are wrong before the settlement: %+v", b)
	}
	p.fate, p.stamp = s.Fate, failureCounts{}
	if c := s.Capture; c != nil {
		p.stamp = failureCounts{uint8(c.Attempt), uint8(c.Lap), uint8(c.Crashes), uint8(c.Wait / time.Second)}
	}
	answer := p.answers[0]
	p.answers = p.answers[1:]
	done(answer)
}

// fakeBroker has an empty queue, but for the fakeDelivery.
type fakeBroker struct {
	broker.Broker
	*fakeDelivery
}

func (b fakeBroker) Open(ctx context.Context, sub broker.Subscription) (broker.Session, error) {
	s, err := b.Broker.Open(ctx, sub)
	return fakeSession{s, b.fakeDelivery}, err
}

type fakeSession struct {
	broker.Session
	*fakeDelivery
}

func (s fakeSession) Capabilities() broker.Capabilities { return s.model.broker }

func (s fakeSession) Receive(ctx context.Context) (broker.Delivery, error) {
	if s.message != nil {
		return s.Session.Receive(ctx)
	}
	synctest.Wait()
	if s.consumer.Books().Done < s.earlier {
		return s.Session.Receive(ctx)
	}
	s.message = &broker.Message{ID: "1", Lap: int(s.job.lap), Headers: replayHeaders(s.job.replay)}
	return s.fakeDelivery, nil
}

func (s fakeSession) SendReceipt(_ string, n broker.News) {
	for fate := broker.FateDone; fate <= broker.FateRelease; fate++ {
		if fate.String() == n.Fate {
			s.receipt = fate
		}
	}
}
