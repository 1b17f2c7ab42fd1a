package hold

import (
	"context"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
)

const testLease = 10 * time.Second

var (
	untilDue   = Config{Idle: resolution, ForeignIdle: time.Hour, MaxHide: 10 * time.Minute, Linger: time.Second, Recalls: true}
	inRounds   = Config{Idle: testLease, MaxHide: 2 * testLease, HeadStart: 2 * time.Second}
	neverHides = Config{Idle: testLease}
)

type fakeMessage struct {
	due, visibleAt           time.Time
	foreign, recall, deleted bool
	downloads                int
	copies                   []time.Time
}

// fakeQueue runs in a synctest bubble. The receipt of a message is its index.
type fakeQueue struct {
	mu                 sync.Mutex
	messages           []*fakeMessage
	copyErr, deleteErr error
	warnings           int
}

func (q *fakeQueue) locked(f func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	f()
}

func (q *fakeQueue) add(m fakeMessage) *fakeMessage {
	q.locked(func() { q.messages = append(q.messages, &m) })
	return &m
}

func (q *fakeQueue) of(receipt string) *fakeMessage {
	i, _ := strconv.Atoi(receipt)
	return q.messages[i]
}

func (q *fakeQueue) Receive(context.Context) (list []Message[*fakeMessage], until time.Time, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	until = time.Now().Add(testLease)
	for i, m := range q.messages {
		if !m.deleted && !m.visibleAt.After(time.Now()) && len(list) < 10 {
			m.visibleAt, m.downloads = until, m.downloads+1
			list = append(list, Message[*fakeMessage]{m, strconv.Itoa(i), time.Until(m.due), m.foreign, m.recall})
		}
	}
	return list, until, nil
}

func (q *fakeQueue) Hide(leases map[string]time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for receipt, d := range leases {
		q.of(receipt).visibleAt = time.Now().Add(d)
	}
}

func (q *fakeQueue) Return(due []Message[*fakeMessage], _ time.Time) (copied []string, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.copyErr != nil {
		return nil, q.copyErr
	}
	for _, m := range due {
		m.Raw.copies, copied = append(m.Raw.copies, time.Now()), append(copied, m.Receipt)
	}
	return copied, nil
}

func (q *fakeQueue) Delete(receipts []string) (errs []error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, receipt := range receipts {
		q.of(receipt).deleted, errs = q.deleteErr == nil, append(errs, q.deleteErr)
	}
	return errs
}

func (q *fakeQueue) startPollers(n int, c Config) (stop func()) {
	c.Warn = func(string) { q.locked(func() { q.warnings++ }) }
	done := make(chan struct{})
	var all sync.WaitGroup
	for range n {
		all.Go(func() { NewPoller(q, c).Run(done) })
	}
	return func() { close(done); all.Wait() }
}

func advance(d time.Duration) {
	wait.Sleep(context.Background(), d)
	synctest.Wait()
}

func TestPoller_returns_each_message_once_and_on_time(t *testing.T) {
	for name, c := range map[string]Config{"until_due": untilDue, "in_rounds": inRounds, "never_hides": neverHides} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				q := &fakeQueue{}
				stop := q.startPollers(3, c)
				for range 100 {
					q.add(fakeMessage{due: time.Now().Add(10 * time.Minute)})
					advance(200 * time.Millisecond)
				}
				advance(11 * time.Minute)
				stop()
				for _, m := range q.messages {
					if !m.deleted || len(m.copies) != 1 || m.copies[0].Before(m.due) || m.copies[0].Sub(m.due) > 2*time.Second || c.Recalls && m.downloads > 2 {
						t.Fatalf("%+v", m)
					}
				}
			})
		})
	}
}

func TestPoller_gives_a_scan_a_head_start(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q, c := &fakeQueue{}, inRounds
		c.Idle = time.Hour
		m := q.add(fakeMessage{due: time.Now().Add(time.Hour)})
		stop := q.startPollers(1, c)
		advance(c.MaxHide + c.HeadStart - time.Millisecond)
		stop()
		if m.downloads != 1 || m.visibleAt.After(time.Now()) {
			t.Errorf("%+v", m)
		}
	})
}

func TestPoller_releases_hidden_messages_for_a_recall_and_at_its_end(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := &fakeQueue{}
		wantHidden := func(want bool) {
			q.locked(func() {
				for _, m := range q.messages[:50] {
					if m.visibleAt.After(time.Now()) != want {
						t.Errorf("hidden should be %t: %+v", want, m)
					}
				}
			})
		}
		for range 50 {
			q.add(fakeMessage{due: time.Now().Add(time.Hour)})
		}
		stop := q.startPollers(3, untilDue)
		advance(time.Second)
		wantHidden(true)
		recall := q.add(fakeMessage{recall: true})
		advance(RecallPause / 2)
		wantHidden(false)
		q.locked(func() { recall.deleted = true })
		advance(RecallPause)
		wantHidden(true)
		stop()
		wantHidden(false)
	})
}

func TestPoller_copies_once_and_warns_once_through_a_fault(t *testing.T) {
	for _, q := range []*fakeQueue{{copyErr: broker.ErrUnrouted}, {deleteErr: broker.ErrPermission}, {deleteErr: broker.ErrUnreachable}} {
		synctest.Test(t, func(t *testing.T) {
			m := q.add(fakeMessage{due: time.Now().Add(time.Second / 2)})
			stop := q.startPollers(1, untilDue)
			advance(time.Minute)
			q.locked(func() { q.copyErr, q.deleteErr = nil, nil })
			advance(time.Minute)
			stop()
			if !m.deleted || len(m.copies) != 1 || q.warnings != 1 {
				t.Errorf("%d warnings, %+v", q.warnings, m)
			}
		})
	}
}

func TestPoller_leaves_foreign_messages_alone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := &fakeQueue{}
		m := q.add(fakeMessage{foreign: true})
		stop := q.startPollers(1, untilDue)
		advance(time.Second)
		stop()
		if m.deleted || m.downloads != 1 || m.visibleAt.After(time.Now()) || q.warnings != 1 {
			t.Errorf("%d warnings, %+v", q.warnings, m)
		}
	})
}
