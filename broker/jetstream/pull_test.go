package jetstream

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/broker"
)

// fakePullServer is the server's side of pull requests. It keeps back a few of the messages that are asked for, so that the
// client may ask for more meanwhile, and then ends the older request.
type fakePullServer struct {
	t              *testing.T
	prefetch, keep int

	mu                 sync.Mutex
	open               []openPull // requests, oldest first
	unacked, delivered int
	overlapped         int
}

type openPull struct {
	inbox string
	left  int
}

func (o openPull) end(f *fakeServer) {
	f.deliver(o.inbox, "", fmt.Sprintf("NATS/1.0 408 Request Timeout\r\nNats-Pending-Messages: %d\r\nNats-Pending-Bytes: 0", o.left), "")
}

// expire ends a request whose time is over. The client waits for that before it asks for returned copies.
func (p *fakePullServer) expire(f *fakeServer, inbox string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.open) > 0 && p.open[0].inbox == inbox {
		p.open[0].end(f)
		p.open = nil
	}
}

func (p *fakePullServer) published(f *fakeServer, m *nats.Msg) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case strings.HasPrefix(m.Subject, apiPrefix+"CONSUMER.MSG.NEXT.ORDERS."):
		p.request(f, m)
		late := time.AfterFunc(pullWait, func() { p.expire(f, m.Reply) })
		context.AfterFunc(p.t.Context(), func() { late.Stop() })
	case strings.HasPrefix(m.Subject, apiPrefix+"CONSUMER.MSG.NEXT."): // of returned copies
		f.deliver(m.Reply, "", "NATS/1.0 404 No Messages", "")
	case string(m.Data) == string(ackDone):
		p.unacked--
		if m.Reply != "" {
			f.deliver(m.Reply, "", "", "")
		}
	}
}

func (p *fakePullServer) request(f *fakeServer, m *nats.Msg) {
	var r struct{ Batch int }
	if err := json.Unmarshal(m.Data, &r); err != nil {
		p.t.Error(err)
	}
	for _, older := range p.open {
		p.overlapped++
		older.end(f)
	}
	due := r.Batch + p.unacked
	for _, older := range p.open {
		due += older.left
	}
	if due > p.prefetch {
		p.t.Errorf("%d messages are asked for or unsettled, and the prefetch is %d", due, p.prefetch)
	}
	p.open = slices.DeleteFunc([]openPull{{m.Reply, min(p.keep, r.Batch)}}, func(o openPull) bool { return o.left == 0 })
	for range r.Batch - min(p.keep, r.Batch) {
		p.unacked++
		p.delivered++
		f.deliver(m.Reply, firstAckSubject(p.delivered), "", "body")
	}
}

// TestPulls_overlap: a busy source is asked for more before all has come, and what is asked for and what is unsettled
// are the prefetch at most.
func TestPulls_overlap(t *testing.T) {
	t.Parallel()
	for prefetch, keep := range map[int]int{1: 0, 8: 2, 100: 10} {
		t.Run(fmt.Sprint(prefetch), func(t *testing.T) {
			t.Parallel()
			server := &fakePullServer{t: t, prefetch: prefetch, keep: keep}
			s := startSession(t, &fakeServer{published: server.published})
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
			defer cancel()
			if err := s.Consume(ctx, prefetch); err != nil {
				t.Fatal(err)
			}
			for range 20 * prefetch {
				d, err := s.Receive(ctx)
				if err != nil {
					t.Fatal(err)
				}
				d.Settle(broker.Settlement{Fate: broker.FateDone}, func(error) {})
			}
			s.end(broker.ErrClosed)
			server.mu.Lock()
			defer server.mu.Unlock()
			if overlaps := server.overlapped > 0; overlaps != (prefetch > 1) {
				t.Errorf("%d requests were made beside others", server.overlapped)
			}
		})
	}
}

// TestPulls_paused_before_they_ask_again: a request that asks for nothing any more does not keep from whoever waits
// that all has come.
func TestPulls_paused_before_they_ask_again(t *testing.T) {
	t.Parallel()
	s := startSession(t, &fakeServer{})
	signal(s.pullComplete)
	if r := s.puller.reserveSlots(feedSource, pullRequest{}); r.batch != 0 || len(s.pullComplete) != 1 {
		t.Errorf("it asks for %d, and %d are to hear that all has come", r.batch, len(s.pullComplete))
	}
}
