package triage

import (
	"context"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/rules/outcome"
)

// While [Following.Wait] gets no reports from consumers, it searches the failure queues for replayed copies that have
// failed again. It also records whether it would have noticed such a copy. Only then does finding none count as
// success.

// scanFailureQueues scans each failure queue for which due returns true. It skips a queue if its scan has a cost that
// the person has not accepted.
func (w *replayWait) scanFailureQueues(ctx context.Context, due func(scanCandidate) bool) error {
	for _, queue := range w.failureQueues {
		w.wouldNoticeCopy[queue] = false // until a count or a scan below shows otherwise
		depth, err := readcost.Inspect(ctx, w.sifter, queue)
		switch {
		case broker.Permanent(err): // the queue does not exist yet, or we may not read it
			continue
		case err != nil:
			return err
		case depth.Consumers > 0 && !depth.Retained && !slices.Contains(w.withConsumer, queue):
			// A consumer may remove a failed copy before a scan sees it, unless the queue keeps consumed messages.
			w.withConsumer = append(w.withConsumer, queue)
		}
		q := scanCandidate{depth, depth.Cost(ctx, readcost.OwnQueue)}
		nothingArrived := !q.Approximate && q.Messages == w.leftInQueue[queue] // it has just what the replay left there
		if q.cost.Level == readcost.Costs && nothingArrived {
			// The count shows that no copy has failed, so a scan is not worth its cost.
			w.wouldNoticeCopy[queue] = !slices.Contains(w.withConsumer, queue)
			continue
		}
		if !due(q) || q.lacksConsent(readcost.SessionOf(ctx)) {
			continue
		}
		if err := w.scan(ctx, queue); err != nil {
			return err
		}
		w.depths[queue] = depth.Messages
	}
	return nil
}

// scanCandidate is a failure queue with its depth, and the cost of scanning it, such as a counted delivery.
type scanCandidate struct {
	readcost.Queue
	cost readcost.Cost
}

// lacksConsent reports whether a scan has a known cost that a command's user has not accepted.
func (q scanCandidate) lacksConsent(session *readcost.Session) bool {
	if session == nil { // a session records what a person has accepted. A program that calls Wait has none
		return false
	}
	return !q.Empty() && q.cost.NeedsConsent() && !session.Accepts(q.Name)
}

// hasChanged reports whether q may have got messages since its last scan.
func (w *replayWait) hasChanged(q scanCandidate) bool {
	// An approximate depth may hide a change, so assume one where a scan is harmless.
	mayHideChange := q.Approximate && q.cost.LeavesNoTrace()
	return q.Messages != w.depths[q.Name] || mayHideChange
}

// isDue reports whether q should be scanned while the wait goes on. After maxInterimScans, only scans that cost nothing
// go on, with ever longer pauses.
func (w *replayWait) isDue(q scanCandidate) bool {
	isFree := q.cost.LeavesNoTrace() && !q.Approximate
	pause := time.Duration(w.scans) * depthPollInterval
	mayScanAgain := isFree && time.Since(w.lastScanAt) > pause
	return w.hasChanged(q) && (w.scans < maxInterimScans || mayScanAgain)
}

// possibleCopy is a dead letter that may be one of the replay's copies.
type possibleCopy struct {
	key   string // the copy's name from its header, or without that its [outcome.Identity]
	error string
	from  provenance
}

// scan browses one failure queue, and records the copies that it finds there as failed.
func (w *replayWait) scan(ctx context.Context, queue string) error {
	w.scans++
	// The lookalikes lack this replay's headers, as when a consumer drops headers, but have the id or the body of a
	// copy.
	var withReplayID, lookalikes []possibleCopy
	var newestMayBeCopy bool // the last message without those headers may be an unrecognisable copy
	// arrivals becomes the number of new messages without those headers: all that are seen, minus those that the
	// replay has left in the queue.
	arrivals := -w.leftInQueue[queue]
	result, err := List(ctx, w.sifter, Place{Queue: queue}, ListOptions{}, func(m *broker.Stored) error {
		if ReplayID(m) == w.replayID {
			withReplayID = append(withReplayID, possibleCopy{textOf(replayHeader(m, broker.HeaderWatched)), latestError(m), originOf(m)})
			return nil
		}
		arrivals++
		newestMayBeCopy = w.mayBeUnknownCopy(m)
		if id := outcome.Identity(m); w.byIdentity[id] != nil {
			lookalikes = append(lookalikes, possibleCopy{id, latestError(m), originOf(m)})
		}
		return nil
	})
	w.lastScanAt = time.Now()
	sawAll := result.Incomplete == "" && result.Gone == 0
	othersTakeMessages := arrivals < 0 || slices.Contains(w.withConsumer, queue) // below 0: some have vanished
	w.wouldNoticeCopy[queue] = sawAll && !othersTakeMessages
	for _, seen := range withReplayID {
		w.recordFoundCopy(seen.key, queue, seen)
	}
	unexplained := w.recordLookalikes(queue, lookalikes, arrivals)
	if unexplained > 0 && newestMayBeCopy { // a copy may have failed unrecognised, so silence proves nothing
		w.wouldNoticeCopy[queue] = false
	}
	return err
}

// recordLookalikes records dead letters that look like a copy as failures of that copy, but no more of them than have
// newly arrived. It returns how many of the arrivals are still unexplained.
func (w *replayWait) recordLookalikes(queue string, lookalikes []possibleCopy, arrivals int) int {
	matched := map[string]int{}                        // how many copies of each identity are accounted for
	for _, seen := range slices.Backward(lookalikes) { // newest first, because an older one may have been there all along
		unmatchedCopies := w.byIdentity[seen.key][matched[seen.key]:]
		if arrivals <= 0 || len(unmatchedCopies) == 0 {
			continue
		}
		recorded := w.recordFoundCopy(unmatchedCopies[0], queue, seen)
		if recorded {
			matched[seen.key]++
			arrivals--
		}
	}
	return arrivals
}

// mayBeUnknownCopy reports whether m may be a copy whose consumer has changed its body, and dropped its headers.
func (w *replayWait) mayBeUnknownCopy(m *broker.Stored) bool {
	if !outcome.MayBeUnmarkedCopy(m) {
		return false
	}
	source := Source(m)
	return source == "" || w.targets[source] != nil
}

// recordFoundCopy records that the copy with this name has failed again, and is in queue. It records nothing, and
// returns false, if the copy is unknown, or if the dead letter has certainly failed in another queue than the copy went
// to.
func (w *replayWait) recordFoundCopy(name, queue string, seen possibleCopy) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	fate := w.fates[name]
	if fate == nil {
		return false
	}
	namesOtherQueue := seen.from.Queue != "" && seen.from.Queue != fate.Queue
	if namesOtherQueue && !seen.from.queueUnconfirmed() {
		return false
	}
	fate.Found = queue
	w.recordFailure(name, seen.error)
	return true
}
