package queuestate

import (
	"math"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

// This file decides when new dead letters are worth an alarm. A run of them that alarms is a wave. But some queues get
// a few dead letters all the time, and should not alarm for ever. Such a trickle is learnt when a wave ends, as
// [deadLetterHistory.Usual], and a later wave must exceed it. Start with [deadLetterHistory.follow].

const (
	// waveWindow is the time over which new dead letters are summed, and the shortest silence that ends a wave.
	// maxWaveQuiet is the longest silence that a sparse wave may need.
	waveWindow   = 5 * time.Minute
	maxWaveQuiet = 15 * time.Minute

	// A trickle is learnt after trickleWaves waves of about smallWave dead letters at most, or after one wave that has
	// lasted for trickleTime.
	trickleWaves = 3
	trickleTime  = time.Hour
	smallWave    = 3

	// In a trickle, at least doneForEachDeadLetter messages are finished for each one that fails. Where nothing counts
	// finished messages, a trickle has at most maxTrickleWithoutCounter dead letters within waveWindow.
	doneForEachDeadLetter    = 50
	maxTrickleWithoutCounter = 12

	// A wave has ebbed once its rate is down to its peak divided by ebbFactor.
	ebbFactor = 10

	// trickleLifetime is how often the allowance for a trickle is lowered to what has really come.
	trickleLifetime = 24 * time.Hour
)

// wave is a run of new dead letters that alarms. It is stored as JSON.
type wave struct {
	Since, EndedAt time.Time `json:",omitzero"`
	Count          int64     `json:",omitempty"`
	Peak           int64     `json:",omitempty"` // the most within waveWindow
	Places         []string  `json:",omitempty"` // the dead-letter queues that have got them; "" is the failure store

	// WasPartial is true if the wave has alarmed before most attempts failed. If most fail later, that must last for
	// its own delay before it alarms.
	WasPartial bool `json:",omitempty"`

	BusyAt time.Time `json:",omitzero"`  // when dead letters last came faster than Peak/ebbFactor
	Done   []arrival `json:",omitempty"` // the queue's finished messages within waveWindow

	// DoneSinceLast counts the queue's finished messages since the poll of the last dead letter.
	DoneSinceLast int64 `json:",omitempty"`

	// Repaired says that a replay has ended the wave: see wave_repair.go. Unreported says that no consumer has confirmed
	// the success of some of its messages.
	Repaired, Unreported bool `json:",omitempty"`
}

func (w *wave) isOn() bool { return !w.Since.IsZero() && w.EndedAt.IsZero() }

// rate is how many dead letters come within waveWindow at the wave's peak. For a younger wave, it is projected to the
// whole window. Otherwise a steady wave would seem to speed up, and be announced again.
func (w *wave) rate(now time.Time) int64 {
	age := min(max(now.Sub(w.Since), waveDelay), waveWindow)
	return int64(float64(w.Peak) * waveWindow.Seconds() / age.Seconds())
}

// follow takes the dead letters that are new at a poll, and begins, extends or ends a wave. done is how many messages
// were finished since the last poll, or [incident.Unknown].
func (h *deadLetterHistory) follow(added int64, places []string, done int64, now time.Time) {
	decay := math.Exp(-now.Sub(h.CountedAt).Hours()) // the hourly sums keep 1/e of their value each hour
	h.CountedAt = now
	if added == 0 && h.LastAt.IsZero() { // most queues never get a dead letter, and so store nothing more
		return
	}
	h.HourLetters = h.HourLetters*decay + float64(added)
	h.HourDone = h.HourDone*decay + float64(max(done, 0))
	h.Recent = youngerThan(h.Recent, waveWindow, now)
	successesAreCounted := done != incident.Unknown
	if added > 0 {
		h.Recent = append(h.Recent, arrival{now.Unix(), added})
		h.LastAt = now
		h.addToWave(added, places, successesAreCounted, now)
	}
	if w := &h.Wave; w.isOn() && done > 0 {
		w.Done = append(w.Done, arrival{now.Unix(), done})
		w.DoneSinceLast += done
	}
	if added > 0 {
		h.Wave.DoneSinceLast = 0
	}
	h.Wave.Done = youngerThan(h.Wave.Done, waveWindow, now)
	h.endWave(successesAreCounted, now)
	h.lowerUsual(now)
}

// addToWave adds new dead letters to the wave. If none is on, it begins one, unless they stay within the usual trickle.
func (h *deadLetterHistory) addToWave(added int64, places []string, successesAreCounted bool, now time.Time) {
	w := &h.Wave
	switch {
	case w.isOn():
		w.Count += added
	case h.withinWindow() > h.Usual, successesAreCounted && h.exceedsTrickleShare(): // too many, by number or by share
		w.begin(h.withinWindow(), now)
	default:
		return
	}
	w.Peak = max(w.Peak, h.withinWindow())

	// The wave is still busy if the last minute's rate, projected to waveWindow, has not ebbed.
	lastMinute := messagesIn(youngerThan(h.Recent, time.Minute, now))
	perWindow := lastMinute * int64(waveWindow/time.Minute)
	if lastMinute >= smallWave && perWindow*ebbFactor > w.Peak {
		w.BusyAt = now
	}
	w.Places = slices.Compact(slices.Sorted(slices.Values(append(w.Places, places...))))
}

// exceedsTrickleShare reports whether the dead letters of about the last hour are over 4% of the finished messages,
// which is twice the share of a trickle. On a quiet queue, they may stay within Usual although a large share fails.
func (h *deadLetterHistory) exceedsTrickleShare() bool {
	return h.HourLetters >= smallWave && h.HourLetters*doneForEachDeadLetter/2 > h.HourDone
}

// silenceThatEndsWave returns how long no dead letter must come for the wave to end. It is longer for a sparse wave,
// which would otherwise end in one of its gaps.
func (h *deadLetterHistory) silenceThatEndsWave() time.Duration {
	const meanGaps = 6
	meanGap := h.LastAt.Sub(h.Wave.Since) / time.Duration(max(h.Wave.Count-1, 1))
	return min(max(meanGaps*meanGap, waveWindow), maxWaveQuiet)
}

// endWave ends the wave if it has fallen silent, has ebbed, or has been a mere trickle for trickleTime. It may raise
// Usual, so that such a trickle does not alarm again. A wave stays on while a dead-letter queue is full, because new
// dead letters cannot be counted then.
func (h *deadLetterHistory) endWave(successesAreCounted bool, now time.Time) {
	w := &h.Wave
	if !w.isOn() || h.firstFullQueue() != "" {
		return
	}
	isTrickle := h.waveIsTrickle(successesAreCounted)
	switch {
	case now.Sub(h.LastAt) >= h.silenceThatEndsWave(): // it has fallen silent; several small waves make a trickle
		isSmallWave := isTrickle && w.Peak <= max(smallWave, h.Usual+1) // Usual+1 is the least that exceeds Usual
		if isSmallWave {
			h.SmallWaves++
			if h.SmallWaves >= trickleWaves {
				h.allowTrickle(w.Peak)
			}
		}
	case h.hasEbbed(successesAreCounted, now):
		h.allowTrickle(h.withinWindow())

		// Take the wave out of the hourly sums. Otherwise its large share would turn the next stray dead letter into a
		// new wave.
		h.HourLetters = float64(h.withinWindow())
		h.HourDone = float64(messagesIn(w.Done))
	case isTrickle && now.Sub(w.Since) >= trickleTime:
		h.allowTrickle(min(w.Peak, h.peakByHourlyRate()))
	default:
		return
	}
	w.EndedAt = now
}

func (h *deadLetterHistory) waveIsTrickle(successesAreCounted bool) bool {
	if successesAreCounted {
		return h.HourLetters*doneForEachDeadLetter <= h.HourDone
	}
	return h.Wave.Peak <= maxTrickleWithoutCounter
}

// hasEbbed reports whether a wave that was busy has shrunk to a trickle for a whole waveWindow. A lower rate alone is
// not enough, because it may only mean less traffic.
func (h *deadLetterHistory) hasEbbed(successesAreCounted bool, now time.Time) bool {
	w := &h.Wave
	recent := h.withinWindow()
	isTrickle := recent <= smallWave
	if successesAreCounted {
		isTrickle = recent*doneForEachDeadLetter <= messagesIn(w.Done)
	}
	isFarBelowPeak := recent > 0 && recent*ebbFactor <= w.Peak
	return isTrickle && isFarBelowPeak && lasted(w.BusyAt, waveWindow, now)
}

// peakByHourlyRate estimates a trickle's peak within waveWindow: twice its mean over about the last hour, plus
// smallWave. The wave's own Peak may be from its start, which may have been a real incident.
func (h *deadLetterHistory) peakByHourlyRate() int64 {
	return int64(2*h.HourLetters*waveWindow.Hours()) + smallWave
}

// allowanceAbove returns the value of Usual that leaves room for a trickle with this peak.
func allowanceAbove(peak int64) int64 { return 2*peak + 2 }

func (h *deadLetterHistory) allowTrickle(peak int64) { h.Usual = max(h.Usual, allowanceAbove(peak)) }

// lowerUsual lowers the allowance once a day to what that day has needed, so that a trickle which has shrunk or ended
// is forgotten.
func (h *deadLetterHistory) lowerUsual(now time.Time) {
	h.DayBegan = earlier(h.DayBegan, now)
	h.DayPeak = max(h.DayPeak, h.withinWindow())
	if now.Sub(h.DayBegan) < trickleLifetime {
		return
	}
	h.Usual = min(h.Usual, allowanceAbove(h.DayPeak))
	if h.DayPeak == 0 {
		h.Usual = 0
	}
	if h.Usual == 0 {
		h.SmallWaves = 0
	}
	h.DayBegan = now
	h.DayPeak = 0
}

func (h *deadLetterHistory) withinWindow() int64 { return messagesIn(h.Recent) }

// youngerThan returns the arrivals that are younger than age.
func youngerThan(all []arrival, age time.Duration, now time.Time) []arrival {
	return slices.DeleteFunc(slices.Clone(all), func(a arrival) bool { return now.Sub(time.Unix(a.At, 0)) >= age })
}
