package rabbitmq

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/rabbitmq/internal/wire"
)

// A scan ends before the consumer timeout takes back its unacknowledged messages, of which it has at
// most a window.
func TestScanStopsBeforeTheConsumerTimeout(t *testing.T) {
	t.Parallel()
	const window, most = 10, time.Minute
	drop, keep := broker.Action{Verb: broker.VerbDrop}, broker.Action{}
	for name, c := range map[string]struct {
		each  time.Duration
		first broker.Action
		seen  int
	}{
		"all leave soon enough": {5 * time.Second, drop, 100},
		"all leave slowly":      {8 * time.Second, drop, 8},
		"one stays":             {5 * time.Second, keep, 13},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				s := &scanRun{queueScanner: queueScanner{conn: &conn{}, limit: 100, window: window, maxUnackedTime: most}}
				s.reader = &queueReader{acks: newAcker(newFakeChannel(), nil, nil), buffer: make([]amqp.Delivery, s.limit)}
				for i := range s.reader.buffer {
					s.reader.buffer[i].DeliveryTag = uint64(i + 1)
				}
				s.pick = func(_ context.Context, m *broker.Stored) (broker.Action, error) {
					time.Sleep(c.each)
					if m.Position == 0 {
						return c.first, nil
					}
					return drop, nil
				}
				err := s.scanAll(t.Context())
				if s.totals.Seen != c.seen || errors.Is(err, broker.ErrOverdue) != (c.seen < s.limit) {
					t.Errorf("it saw %d: %v", s.totals.Seen, err)
				}
			})
		})
	}
}

// Only what the broker may have is in doubt: where nothing was published there is no copy.
func TestScanReportsPossibleDuplicates(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		outcome  error
		doubtful int
	}{{broker.ErrUnknown, 1}, {broker.ErrClosed, 0}, {broker.ErrUnreachable, 0}, {broker.ErrPermission, 0}, {broker.ErrRefused, 0}} {
		s := &scanRun{queueScanner: queueScanner{onCopyFailed: broker.SiftOptions{}.Fail}, failedCopies: make(chan messageParts, 1), unresolved: 1}
		if _ = s.fail(pendingCopy{}, c.outcome); s.unresolved != c.doubtful {
			t.Errorf("%v: %d are in doubt", c.outcome, s.unresolved)
		}
	}
}

// The number of unconfirmed copies does not include the originals whose removal the broker may not have heard.
func TestScanReportsUnconfirmedCopiesAndRemovals(t *testing.T) {
	t.Parallel()
	for _, heard := range []bool{true, false} {
		s := &scanRun{unresolved: 2, totals: broker.Sifted{Copied: 5}}
		_, err := s.result(nil, heard)
		if text := err.Error(); !strings.Contains(text, "2 copies") || strings.Contains(text, "the last originals") == heard {
			t.Errorf("heard %v: %s", heard, text)
		}
	}
}

// An answer comes behind the whole window of a scan, which can take minutes on a slow network.
func TestAnswersMayComeBehindTheWindowOfASift(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		sifts int32
		bytes int64 // in each second
		want  time.Duration
	}{
		"no sift":         {0, wire.FrameMax, maxTimeoutFactor * time.Minute},
		"a sift":          {1, wire.FrameMax, defaultConsumerTimeout},
		"nothing arrives": {1, 0, time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				ours, _ := net.Pipe()
				over := &conn{sock: wire.NewSocket(ours), timeout: time.Minute}
				over.activeScans.Store(c.sifts)
				began, ended := time.Now(), make(chan time.Duration)
				go func() {
					over.dropUnlessAnswered(nil)
					ended <- time.Since(began)
				}()
				for {
					select {
					case <-time.After(time.Second):
						over.sock.BytesRead.Add(c.bytes)
					case waited := <-ended:
						if waited != c.want {
							t.Errorf("the request was given up after %v, want %v", waited, c.want)
						}
						return
					}
				}
			})
		})
	}
}

// If fewer messages wait than the limit, each new consumer waits in vain. That must not happen once for each message.
func TestSiftUsesUpItsBufferBeforeItStartsAConsumer(t *testing.T) {
	t.Parallel()
	in := &queueReader{window: 120, remaining: 62, buffer: make([]amqp.Delivery, 58)} // without a connection, any request fails the test
	for ; len(in.buffer) > 0; in.next() {
		if err := in.ensureConsumer(t.Context()); err != nil || in.consumerSeq != 0 {
			t.Fatalf("%d consumers were started with %d messages in the buffer: %v", in.consumerSeq, len(in.buffer), err)
		}
	}
}
