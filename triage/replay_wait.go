package triage

import (
	"context"
	"errors"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/rules/outcome"
)

const (
	// depthPollInterval is how often Wait checks the depth of the queues while no consumer reports.
	depthPollInterval = 2 * time.Second

	// maxInterimScans limits how often Wait reads their messages meanwhile, where reading has a cost.
	maxInterimScans = 2

	// finalScanTimeout limits the scan at the end of Wait.
	finalScanTimeout = 30 * time.Second
)

// Wait waits until something has happened to every message, for at most patience. Without [Following.GetsReports], it also
// ends when more waiting could show nothing. places are the queues in which messages end up when they fail again. told is
// called when an outcome changes, and may be nil.
func (f *Following) Wait(ctx context.Context, s broker.Sifter, places []string, patience time.Duration, told func()) error {
	w := &replayWait{
		Following: f, sifter: s, places: places, depths: map[string]int{}, watched: map[string]bool{}, uncountable: map[string]bool{},
		silence: outcome.Silence{SentAt: time.Now(), TimeToFail: f.Silence()},
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	tick := time.NewTicker(depthPollInterval)
	defer tick.Stop()
	mayLearnMore := func() bool { return f.getsReports || !w.concluded }
	for f.hasPending() && mayLearnMore() {
		select {
		case <-f.updated:
			if told != nil {
				told()
			}
		case <-tick.C:
			if err := w.poll(ctx); err != nil && ctx.Err() == nil {
				return err
			}
		case <-ctx.Done():
			last, cancel := context.WithTimeout(context.WithoutCancel(ctx), finalScanTimeout)
			defer cancel()
			err := w.scanPlaces(last, w.hasChanged)
			w.scanHolds(last)
			return err
		}
	}
	return nil
}

// replayWait finds out what consumers do not report. It searches the places for copies that failed again, and watches
// the targets.
type replayWait struct {
	*Following
	sifter broker.Sifter

	places   []string
	depths   map[string]int  // at their last scan
	watched  map[string]bool // their last scan was complete, and nobody else has been seen to take messages from them
	consumed []string
	scans    int
	scanAt   time.Time

	silence     outcome.Silence
	uncountable map[string]bool // the targets whose broker never tells their backlog
	concluded   bool
}

func (w *replayWait) poll(ctx context.Context) error {
	if w.anyConsumerReported() || w.concluded {
		return nil
	}
	wereTaken := w.silencePassed(ctx)
	if !wereTaken && !w.hasOutwaitedBackoff() {
		return w.scanPlaces(ctx, w.isDue)
	}
	seenHolds := w.scanHolds(ctx) // first, because a held copy may go on to be parked
	if err := w.scanPlaces(ctx, func(watchedPlace) bool { return true }); err != nil {
		return err
	}
	w.concluded = true
	w.mu.Lock()
	defer w.mu.Unlock()
	for name, fate := range w.fates {
		isWatched := w.watched[fate.returnsTo] && (fate.hold == "" || seenHolds[fate.hold])
		silenceCounts := !w.hasReports && isWatched
		if wereTaken && fate.End == EndUnknown && silenceCounts {
			w.recordEnd(name, EndTaken, "")
		}
	}
	return nil
}

func (w *replayWait) silencePassed(ctx context.Context) bool {
	var seen []outcome.Target
	var redelivers time.Duration
	for _, t := range w.targets {
		depth, err := w.sifter.Depth(ctx, t.Queue)
		t.At = time.Now()
		t.Trouble = depth.Unread
		isOurs := w.hasOurConsumer(t.Queue)
		t.OnlyHoldfastReads = depth.Detour || isOurs // Holdfast's consumers do not poll, so an empty queue without one proves nothing
		w.uncountable[t.Queue] = errors.Is(err, broker.ErrUnsupported)
		t.Expires = t.Expires || depth.Keeps > 0
		t.Ready = depth.Messages
		t.Consumers = depth.Consumers
		if time.Since(w.silence.SentAt) > w.silence.TimeToFail/2 {
			t.Unsettled = w.isUnsettled(ctx, t.Queue)
		}
		switch {
		case err != nil, depth.Retained:
			t.Trouble = "its backlog is not known"
		case depth.Blind:
			t.Consumers = -1
		case t.Ready == 0 && t.Consumers == 0:
			t.EmptyAt = t.At
		}
		if !isOurs { // ours does not leave a failed message to its lease
			redelivers = max(redelivers, depth.Redelivers)
		}
		seen = append(seen, *t)
	}
	period := w.silence.TimeToFail + min(redelivers, outcome.Timeout)
	if len(seen) == 0 {
		return false
	}
	passed := w.silence.Observe(time.Now(), period, seen)
	if !passed {
		return false
	}
	return time.Since(w.silence.QuietAt) > outcome.OutlastRetries(period, w.longestOwnRetries(ctx))
}

func (w *replayWait) longestOwnRetries(ctx context.Context) (longest time.Duration) {
	if reporter, can := w.sifter.(outcome.RetryReporter); can {
		for queue := range w.targets {
			longest = max(longest, reporter.OwnRetries(ctx, queue))
		}
	}
	return longest
}

func (w *replayWait) isUnsettled(ctx context.Context, queue string) bool {
	if reporter, can := w.sifter.(outcome.UnsettledReporter); can {
		return reporter.Unsettled(ctx, queue)
	}
	return w.hasOurConsumer(queue) && w.mayRetryUnseen(ctx, queue)
}
