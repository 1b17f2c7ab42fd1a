package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/doctor"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/advice"
	"github.com/holdfast-mq/holdfast/internal/cause"
	"github.com/holdfast-mq/holdfast/topology"
	"github.com/holdfast-mq/holdfast/triage"
)

// queue is a source queue, as the store, its broker and the doctor know it.
type queue struct {
	Broker string `json:"broker"`
	Name   string `json:"name"`

	// Waiting is how many of its failed messages are in the store.
	Waiting int64     `json:"waiting"`
	Oldest  time.Time `json:"oldest,omitzero"`

	// Consumers and Ready are -1 if they are not known. Releases are those of the consumers, if all of them name one.
	Consumers int64    `json:"consumers"`
	Ready     int64    `json:"ready"`
	Releases  []string `json:"releases,omitempty"`
	Trouble   string   `json:"trouble,omitempty"`

	Hold     hold             `json:"hold,omitzero"`
	Findings []doctor.Finding `json:"findings,omitempty"`

	// AnsweredAt is when the broker gave its numbers. That may be long ago, since it is only asked while somebody looks.
	AnsweredAt time.Time `json:"answered_at,omitzero"`

	looked time.Time // for Releases
}

// stalled reports whether the queue has messages and no consumer.
func (q queue) stalled() bool { return q.Consumers == 0 && q.Ready > 0 }

// outdated warns if a page has not waited for the brokers, and shows what they said long ago.
func outdated(queues []queue) []string {
	for i := range queues {
		if at := queues[i].AnsweredAt; !at.IsZero() && time.Since(at) > surveyOld {
			return []string{"the brokers' numbers are " + advice.FormatDuration(time.Since(at)) + " old, so outages and stopped consumers may be missing: reload in a moment"}
		}
	}
	return nil
}

// hold is the messages of a queue that wait for the end of an outage. All but Held and Charge describe one of the oldest.
type hold struct {
	Held    int64     `json:"held"`
	Error   string    `json:"error,omitempty"`
	Since   time.Time `json:"since,omitzero"`
	Lap     int       `json:"lap,omitempty"`
	Returns time.Time `json:"returns,omitzero"`
	Charge  string    `json:"charge,omitempty"` // as in [broker.Depth]

	began time.Time // this lap
}

type queueKey struct{ broker, name string }

const (
	surveyEvery = 5 * time.Second
	surveyTime  = 10 * time.Second

	// surveyWait is how long a page waits if the last survey is outdated. A broker that hangs must not hold up the console.
	surveyWait = 300 * time.Millisecond

	// surveyOld is an age that a survey only reaches if nobody has looked.
	surveyOld = 2 * surveyTime

	// mostSurveyed bounds the queues that are not configured: producers can make their names up.
	mostSurveyed = 200
)

// survey asks the brokers about their queues, but only while somebody wants to know.
type survey struct {
	store   *failures.Store
	brokers []Broker
	look    func() Look

	// holds keeps a look and a resume apart. Each would miss the messages that the other has in hand.
	holds sync.Mutex

	mu      sync.Mutex
	seen    map[queueKey]queue // never changed, only replaced
	failing map[queueKey]bool  // the queues with failures, as pages have last seen them
	began   time.Time
	renewed int           // how often outdated numbers were replaced
	running chan struct{} // nil unless one runs
}

// current starts a survey if one is due, and returns the last one.
func (s *survey) current(patience time.Duration) map[queueKey]queue {
	s.mu.Lock()
	age := time.Since(s.began)
	if age > surveyEvery && s.running == nil && len(s.brokers) > 0 {
		s.began, s.running = time.Now(), make(chan struct{})
		go s.run(maps.Clone(s.failing))
	}
	running := s.running
	s.mu.Unlock()
	if age > 2*surveyEvery && running != nil {
		select {
		case <-running:
		case <-time.After(patience):
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.seen
}

// note keeps the queues that have failures in a part of the store, so that a survey need not ask the database.
func (s *survey) note(backlogs []failures.Backlog, part *failures.Store) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.failing, func(at queueKey, _ bool) bool { return part.Has(at.name) })
	for _, b := range backlogs {
		if b.Queue != "" && len(s.failing) < mostSurveyed {
			s.failing[queueKey{b.Broker, b.Queue}] = true
		}
	}
}

// outdate makes the next page ask again.
func (s *survey) outdate() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.began = time.Time{}
}

func (s *survey) run(failing map[queueKey]bool) {
	ctx, cancel := context.WithTimeout(context.Background(), surveyTime)
	defer cancel()
	looking := s.holds.TryLock()
	if looking {
		defer s.holds.Unlock()
	}
	var asking sync.WaitGroup
	var mu sync.Mutex
	seen := map[queueKey]queue{}
	for _, b := range s.brokers {
		turns := make(chan struct{}, 4)
		for i, name := range b.surveyed(failing) {
			asking.Go(func() {
				turns <- struct{}{}
				q := b.ask(ctx, name)
				if i < len(b.Queues) && q.Trouble == "" {
					q.Hold = b.askHold(ctx, b.Driver.HoldPlace(name), looking)
				}
				q.AnsweredAt = time.Now()
				<-turns
				mu.Lock()
				defer mu.Unlock()
				seen[queueKey{b.Name, name}] = q
			})
		}
	}
	asking.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	close(s.running)
	if outdated(slices.Collect(maps.Values(s.seen))) != nil {
		s.renewed++
	}
	s.seen, s.running = seen, nil
}

// surveyed returns the configured queues, and then others that have failures.
func (b *Broker) surveyed(failing map[queueKey]bool) []string {
	names := slices.Clone(b.Queues)
	for at := range failing {
		if at.broker == b.Name && !slices.Contains(b.Queues, at.name) {
			names = append(names, at.name)
		}
	}
	return names
}

func unknownQueue(at queueKey) queue {
	return queue{Broker: at.broker, Name: at.name, Consumers: -1, Ready: -1}
}

func (b *Broker) ask(ctx context.Context, name string) queue {
	q := unknownQueue(queueKey{b.Name, name})
	switch depth, err := b.Driver.Depth(ctx, name); {
	case errors.Is(err, broker.ErrUnsupported):
	case err != nil:
		q.Trouble = err.Error()
	case depth.Blind:
		q.Ready = int64(depth.Messages)
	default:
		q.Ready, q.Consumers = int64(depth.Messages), int64(depth.Consumers)
	}
	return q
}

// askHold looks at one message, if that has no side effects.
func (b *Broker) askHold(ctx context.Context, place string, look bool) hold {
	depth, err := b.Driver.Depth(ctx, place)
	if err != nil || depth.Messages == 0 {
		return hold{}
	}
	h := hold{Held: int64(depth.Messages), Charge: depth.Charge}
	if look && h.Charge == "" {
		_, _ = triage.List(ctx, b.Driver, triage.Place{Queue: place}, triage.ListOptions{Look: 1}, func(m *broker.Stored) error { // the number has to do
			if c := m.Capture; c != nil {
				h.Error, h.Since, h.Lap, h.began = short(512, cause.Line(triage.Failure(m))), heldSince(m), c.Lap, c.FailedAt
			}
			return nil
		})
	}
	return h
}

// heldSince is zero if it is not known. The first failure of a replayed message lies before its replay, so it says nothing about an outage.
func heldSince(m *broker.Stored) time.Time {
	switch {
	case triage.ReplayID(m) == "":
		return m.Capture.FirstFailedAt
	case m.Capture.Lap <= 1:
		return m.Capture.FailedAt
	}
	return time.Time{}
}

// digest changes when a page would. It leaves out the backlog, which changes all the time in a queue that is well.
func (s *survey) digest() string {
	var b strings.Builder
	for _, q := range s.join(s.current(0), nil, s.store) {
		fmt.Fprintln(&b, q.Name, q.Consumers, q.stalled(), q.Releases, q.Trouble == "", q.Hold.Held, q.Hold.Lap)
	}
	fmt.Fprintln(&b, len(s.look().Report.Findings))
	s.mu.Lock()
	defer s.mu.Unlock()
	return fmt.Sprint(b.String(), s.renewed)
}

// queues returns those of a part of the store, the most troubled first.
func (s *survey) queues(backlogs []failures.Backlog, part *failures.Store) []queue {
	s.note(backlogs, part)
	return s.join(s.current(surveyWait), backlogs, part)
}

func (s *survey) join(seen map[queueKey]queue, backlogs []failures.Backlog, part *failures.Store) []queue {
	all := map[queueKey]queue{}
	for _, b := range s.brokers {
		for _, name := range b.Queues {
			all[queueKey{b.Name, name}] = unknownQueue(queueKey{b.Name, name})
		}
	}
	maps.Copy(all, seen)
	for _, b := range backlogs {
		at := queueKey{b.Broker, b.Queue}
		q, there := all[at]
		if !there {
			q = unknownQueue(at)
		}
		if q.Waiting += b.Waiting; q.Oldest.IsZero() || b.Oldest.Before(q.Oldest) {
			q.Oldest = b.Oldest
		}
		all[at] = q
	}
	look, list := s.look(), []queue{}
	for _, q := range all {
		if part.Has(q.Name) {
			list = append(list, look.add(q, part.Whole()))
		}
	}
	slices.SortFunc(list, func(a, b queue) int {
		return cmp.Or(cmp.Compare(b.Waiting, a.Waiting), cmp.Compare(b.Hold.Held, a.Hold.Held), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Broker, b.Broker))
	})
	return list
}

// add adds what the doctor knows about a queue. Findings may name other queues, so only those who see all get them.
func (l Look) add(q queue, findings bool) queue {
	if l.Facts == nil || l.Broker != q.Broker {
		return q
	}
	subject := fmt.Sprintf("queue %q", q.Name)
	for _, f := range l.Report.Findings {
		if findings && strings.HasPrefix(f.Subject, subject) {
			q.Findings = append(q.Findings, f)
		}
	}
	if l.Facts.RabbitMQ != nil && l.Err == nil {
		l.addConsumers(&q)
	}
	return q
}

func (l Look) addConsumers(q *queue) {
	q.looked = l.Facts.RabbitMQ.AskedAt
	for _, c := range l.Facts.RabbitMQ.Consumers {
		if c.VHost != l.VHost || c.Queue != q.Name {
			continue
		}
		if q.Releases = append(q.Releases, advice.KnownRelease(c.Release)); c.Hold > 0 && !q.Hold.began.IsZero() {
			q.Hold.Returns = q.Hold.began.Add(c.Hold)
		}
	}
	for i := range l.Facts.RabbitMQ.Queues {
		// A consumer has the first held message in hand until it is due.
		if other := &l.Facts.RabbitMQ.Queues[i]; other.VHost == l.VHost && other.Name == topology.Hold(q.Name) {
			q.Hold.Held += min(other.Unacked, max(q.Consumers, 0))
		}
	}
	slices.Sort(q.Releases)
	if q.Releases = slices.Compact(q.Releases); slices.Contains(q.Releases, "") || q.Consumers == 0 {
		q.Releases = nil
	}
}
