package sift

// SQS and Pub/Sub show a message only by leasing it, in no fixed order, and neither a count nor one empty answer marks
// the end of the queue. So a scan keeps each message leased, and receives in rounds of parallel requests until the
// queue is quiet. It collects a window of messages, sorts them by age, and shows each to the run's callback, the pick,
// which says whether to keep, copy or drop it.

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
)

const (
	maxWindowBytes  = 64 << 20 // a window ends early when its messages have this size
	quietReceives   = 4        // the parallel receives after a round that brought little
	maxFailedRounds = 3        // this many rounds in a row without an answer end the scan
)

// Source is a queue that [Scan] goes through.
type Source[M any] interface {
	LeaseQueue[M]

	// Read decodes a message for the pick. Read and Exhausted are called from one goroutine.
	Read(ctx context.Context, m M) (*broker.Stored, error)

	// Exhausted decides whether the scan is over. It is called after each round without a new message, from the second
	// such round in a row, or the second empty answer. incomplete tells people why messages may be missing, or is
	// empty.
	Exhausted(ctx context.Context, q Quiet) (over bool, incomplete string, err error)

	// Send publishes copies and replies, in order. A result is nil if its message is confirmed and routed. Calls may
	// overlap, but of the batches with a message for which InOrder is true, only one is sent at a time.
	Send(ctx context.Context, batch []Selected[M]) []error
	InOrder(Selected[M]) bool
}

// Quiet describes the time since a scan last found a message.
type Quiet struct {
	For    time.Duration
	Rounds int // of parallel receives
	Empty  int // empty answers; the other receives failed, or had only duplicates and later arrivals

	// These are about the whole scan.
	Found, Leased int  // the messages that it has found, and those that it still has leased
	LostResponse  bool // a receive failed, and may have hidden messages
}

// ScanConfig has the limits of a [Source].
type ScanConfig struct {
	Lease, Wait time.Duration    // the length of a lease, and the longest wait of a receive
	MaxBatch    int              // messages in one call
	MaxCopied   int              // messages that are copied and not yet deleted; 0 means DefaultMaxCopied
	Parallel    int              // receives at once
	Window      int              // messages that are received, and sorted by age, before the first is visited
	Now         func() time.Time // the broker's clock

	Charged bool // a receive has a cost, such as a counted delivery, so take no more than SiftOptions.Limit
	Grouped bool // a leased message holds back the rest of its FIFO group
}

// Scan visits the messages that were sent before it began, until the source is quiet. At the end, it releases the
// messages that stay in the queue. It adds its counts to r.Sum. over reports whether the limit, the pick or an error
// has ended the run. It is false if the queue has run out of messages.
func Scan[M any](ctx context.Context, r *Run, source Source[M], c ScanConfig) (over bool, err error) {
	s := &leasedScan[M]{ScanConfig: c, run: r, source: source, seen: map[string]bool{}, width: 1}
	s.leases = NewLeases(source, c.Lease, c.MaxBatch)
	defer s.leases.Close(nil)
	// An action that was picked is finished, even if ctx ends.
	s.actions = newActionBatcher(context.WithoutCancel(ctx), r, source, s.leases, cmp.Or(c.MaxCopied, DefaultMaxCopied))
	for !over && !s.exhausted && err == nil {
		var list []Received[M]
		if list, err = s.nextWindow(ctx); err == nil {
			over, err = s.visit(ctx, sortByAge(list))
		}
	}
	err = errors.Join(err, s.actions.close())
	if !over { // a scan that was stopped early has not tried to see everything
		r.Sum.Incomplete = cmp.Or(r.Sum.Incomplete, s.incomplete)
	}
	return over || err != nil, err
}

type leasedScan[M any] struct {
	ScanConfig
	run     *Run
	source  Source[M]
	leases  *Leases[M]
	actions *actionBatcher[M]

	seen         map[string]bool // by message id
	began        time.Time       // the end of the first round, by the broker's clock
	width        int             // the number of parallel receives in the next round
	failedRounds int             // in a row, without any answer
	lostResponse bool            // see Quiet
	exhausted    bool            // Source.Exhausted has said that the scan is over
	incomplete   string          // the last answer of Source.Exhausted
}

// visit shows each message to the pick, and queues its action. It reports whether the scan is over.
func (s *leasedScan[M]) visit(ctx context.Context, list []Received[M]) (over bool, err error) {
	for _, m := range list {
		if ctx.Err() != nil || s.actions.failure() != nil {
			return true, ctx.Err() // Scan gets an action's error from s.actions.close
		}
		stored, err := s.source.Read(ctx, m.Message)
		if err != nil {
			return true, err
		}
		stored.Position = s.run.Sum.Seen // its index in the scan
		a, err := s.run.Pick(ctx, stored)
		if err != nil {
			a = broker.Action{Verb: broker.VerbStop}
		}
		s.actions.add(Selected[M]{m.Message, stored, a, m.ID})
		if a.Verb == broker.VerbStop || s.run.Full() { // Full: the scan has reached its limit
			return true, err
		}
	}
	if s.Grouped {
		s.actions.wait() // a group's next messages come only when these are gone
		s.width = 1      // further receives would wait for the groups that the first one takes
	}
	return false, nil
}

// nextWindow receives until it has a window of new messages, or the source is exhausted. It stops asking when it has
// want messages, and never asks for more than atMost.
func (s *leasedScan[M]) nextWindow(ctx context.Context) (list []Received[M], err error) {
	want := s.Window
	atMost := s.Window + s.Parallel*s.MaxBatch // the last round may overfill the window
	if limit := s.run.Options.Limit; s.Charged && limit > 0 {
		atMost = limit - s.run.Sum.Seen
	}
	if s.Grouped {
		want = 1 // visit whatever has come, since the rest of each group waits behind it
	}
	var quiet Quiet
	lastFoundAt := time.Now()
	for size := 0; len(list) < min(want, atMost) && size < maxWindowBytes && !s.exhausted; { // size is in bytes
		nextRoundAt := time.Now().Add(minPollInterval)
		found, empty, err := s.receiveRound(ctx, atMost-len(list))
		if err != nil {
			return nil, err
		}
		for _, m := range found {
			list = append(list, m)
			size += m.Size
		}
		if len(found) > 0 {
			quiet = Quiet{}
			lastFoundAt = time.Now()
			continue
		}
		// The round has found nothing new. Finish the pending deletions, so that Leased leaves their messages out.
		s.actions.wait()
		quiet = Quiet{
			For: time.Since(lastFoundAt), Rounds: quiet.Rounds + 1, Empty: quiet.Empty + empty,
			// Each lease ends within its length, so Leased counts all.
			Found: len(s.seen), Leased: len(s.leases.endingWithin(s.Lease)), LostResponse: s.lostResponse,
		}
		if max(quiet.Rounds, quiet.Empty) > 1 { // one empty answer proves nothing
			s.exhausted, s.incomplete, err = s.source.Exhausted(ctx, quiet)
			if err != nil {
				return nil, err
			}
		}
		wait.Sleep(ctx, time.Until(nextRoundAt))
	}
	return list, nil
}

// receiveRound makes up to s.width receives at once, for at most room messages in all. It returns the messages to visit
// and the number of empty answers, and chooses the width of the next round.
func (s *leasedScan[M]) receiveRound(ctx context.Context, room int) (found []Received[M], empty int, err error) {
	if ctx.Err() != nil {
		return nil, 0, ctx.Err()
	}
	// A receive that is cut off may hide messages that nobody can release. So when ctx ends, the receives get time to
	// finish: their wait, and a second for the answer.
	calls, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	stopWatching := context.AfterFunc(ctx, func() { time.AfterFunc(s.Wait+time.Second, cancel) })
	defer stopWatching()
	var mu sync.Mutex
	var all sync.WaitGroup
	answered := 0 // the receives that brought messages
	// from is how many messages the receives so far have asked for.
	for from := 0; from < min(room, s.width*s.MaxBatch); from += s.MaxBatch {
		all.Go(func() {
			list, failed := s.source.Receive(calls, min(s.MaxBatch, room-from), s.Wait)
			mu.Lock()
			defer mu.Unlock()
			if len(list) > 0 {
				answered++
			} else if failed == nil {
				empty++
			}
			found = append(found, s.leases.track(list)...) // leases all, and returns those that had no lease
			err = cmp.Or(err, failed)
		})
	}
	all.Wait()
	wantedWidth := max(quietReceives, 2*answered) // it doubles while every receive brings messages
	s.width = max(1, min(s.Parallel, wantedWidth))
	if answered+empty > 0 {
		s.failedRounds = 0
	} else {
		s.failedRounds++
	}
	// A short outage does not end the scan.
	if errors.Is(err, broker.ErrUnreachable) && s.failedRounds < maxFailedRounds {
		s.lostResponse = true
		err = nil
	}
	return s.unseen(found), empty, err
}

// unseen leaves out duplicates, and messages that were sent after the first round, or a busy queue would never be
// quiet. It records the rest as seen. The others stay leased, so that they do not come again.
func (s *leasedScan[M]) unseen(list []Received[M]) []Received[M] {
	first := s.began.IsZero()
	if first {
		s.began = s.Now()
	}
	return slices.DeleteFunc(list, func(m Received[M]) bool {
		sentLater := !first && m.arrival().After(s.began) // the first round counts whatever its timestamps say
		if s.seen[m.ID] || sentLater {
			return true
		}
		s.seen[m.ID] = true
		return false
	})
}
