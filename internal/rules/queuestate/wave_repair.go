package queuestate

import (
	"time"

	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

// A wave, which is a run of new dead letters, usually ends after minutes without a new one. This file ends it at once if
// a replay has repaired the queue.
//
// Counts alone cannot show a repair. A dead-letter queue also empties by a purge, or because another service reads it,
// and a queue with a bug may go on to acknowledge other messages. So only a replay that serve knows of is evidence.

// WaveSince returns when the queue's run of new dead letters began, or zero if it has none now.
func (t *Track) WaveSince() time.Time {
	if w := &t.DeadLetterHistory.Wave; w.isOn() {
		return w.Since
	}
	return time.Time{}
}

// endRepairedWave ends the wave if replays have taken all its dead letters, and those have succeeded.
func (q *Queue) endRepairedWave(seen incident.DeadLetters, now time.Time) {
	h := &q.Track.DeadLetterHistory
	replays := seen.Replays
	if !h.Wave.isOn() || !seen.Complete || !h.isEmptiedBy(replays) {
		return
	}
	if replays.Unreported > 0 && !q.seemsToHaveFinished(replays.Unreported, now) {
		return
	}
	h.Wave.EndedAt = now
	h.Wave.Repaired = true
	h.Wave.Unreported = replays.Unreported > 0

	// Take the wave out of the sums. Otherwise one dead letter of the queue's usual trickle would bring it back.
	h.Recent = nil
	h.HourLetters = 0

	// The replay explains the fall of the counts, so the next dead letter is new without the wait of dipTime.
	for place, m := range h.Marks {
		if place != "" && m.Waiting == 0 && m.Mark <= replays.Sent {
			m.Mark = 0
			m.Low = 0
			m.LowSince = time.Time{}
		}
	}
}

// isEmptiedBy reports whether the replays account for all dead letters of the wave, and none has come since.
func (h *deadLetterHistory) isEmptiedBy(replays incident.Replays) bool {
	tookAll := replays.Sent >= h.Wave.Count && h.noneWaits()
	return tookAll && !replays.Inconclusive && !h.LastAt.After(replays.LastAt)
}

// seemsToHaveFinished judges n replayed messages on which no consumer has reported. Nothing may wait any more, not even
// for a retry. If successes are counted, there must have been enough since the last dead letter.
func (q *Queue) seemsToHaveFinished(n int64, now time.Time) bool {
	t := &q.Track
	waiting := t.backlog() + max(t.Held, 0)
	if t.Baseline != nil {
		waiting += t.Baseline.awaitingRetry() + t.Baseline.BehindKey
	}
	if !t.AnsweredAt.Equal(now) || waiting > 0 {
		return false
	}
	w := &t.DeadLetterHistory.Wave
	successesAreCounted := q.reportsAreBetterCount() || t.countsAcknowledgements()
	return !successesAreCounted || w.DoneSinceLast >= min(n, w.Count)
}

// isRepaired reports whether a replay has ended the last wave, and no dead letter has come since.
func (h *deadLetterHistory) isRepaired() bool {
	return h.Wave.Repaired && !h.LastAt.After(h.Wave.EndedAt)
}

// begin starts a wave of n dead letters. But if a repair has not lasted, its wave goes on. That is due at once, so an
// alarm that has not ended yet stays, instead of ending and coming again a minute later.
func (w *wave) begin(n int64, now time.Time) {
	if !w.Repaired || lasted(w.EndedAt, waveWindow, now) {
		*w = wave{Since: now}
	}
	w.Count += n
	w.EndedAt = time.Time{}
	w.Repaired = false
	w.Unreported = false
}
