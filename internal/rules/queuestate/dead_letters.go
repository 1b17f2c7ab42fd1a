package queuestate

import (
	"maps"
	"math"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/incident"
)

// This file counts a queue's new dead letters. The depth of a dead-letter queue may be months old, so only its growth
// counts. Dead letters lie in places: a place is the name of a dead-letter queue, or "" for the failure store.
// dead_letters_wave.go decides when the new ones are worth an alarm.

const (
	// dipTime is how long a count must stay low before the fall is believed. While somebody reads a dead-letter queue,
	// its broker may leave those messages out of the count.
	dipTime = 75 * time.Second

	// markLifetime is how long the count of a dead-letter queue is kept once the broker no longer lists that queue.
	markLifetime = time.Hour
)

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

	// A trickle has at most one dead letter for trickleShare finished messages. Where nothing counts those, it has at
	// most uncountedTrickle within waveWindow.
	trickleShare     = 50
	uncountedTrickle = 12

	// A wave has ebbed once its rate is down to its peak divided by ebbFactor.
	ebbFactor = 10

	// trickleLifetime is how often the allowance for a trickle is lowered to what has really come.
	trickleLifetime = 24 * time.Hour
)

// deadLetterHistory is the stored record of a queue's dead letters.
type deadLetterHistory struct {
	Marks     map[string]*deadLetterMark `json:",omitempty"` // by place
	Listed    bool                       `json:",omitempty"` // some poll has listed all of the queue's places
	Partial   bool                       `json:",omitempty"` // the last poll may have missed some
	CountedAt time.Time                  `json:",omitzero"`

	OnBroker int64     `json:",omitempty"` // the running total of new dead letters outside the failure store
	Recent   []arrival `json:",omitempty"` // the new ones within waveWindow
	LastAt   time.Time `json:",omitzero"`  // when the last new one was seen
	Wave     wave      `json:",omitzero"`  // the current run of new ones that alarms, or else the last

	// Some queues get a few dead letters all the time. These fields learn such a trickle.
	Usual      int64     `json:",omitempty"` // how many may come within waveWindow without an alarm
	SmallWaves int       `json:",omitempty"` // how many waves were small enough to be a trickle
	DayBegan   time.Time `json:",omitzero"`
	DayPeak    int64     `json:",omitempty"` // the most within waveWindow since DayBegan

	// These sum the new dead letters and the finished messages of about the last hour. They decay exponentially.
	HourLetters, HourDone float64 `json:",omitempty"`
}

// deadLetterMark follows the number of messages in one place.
type deadLetterMark struct {
	Mark     int64     `json:",omitempty"` // messages above this count are new
	Low      int64     `json:",omitempty"` // the lowest count since LowSince
	LowSince time.Time `json:",omitzero"`  // since when the count has been below Mark, or zero
	Waiting  int64     `json:",omitempty"` // the messages that nobody has dealt with
	Full     bool      `json:",omitempty"` // the queue is at its length limit
	SeenAt   time.Time

	MayBeLive bool `json:",omitempty"` // only the queue's name suggests failures, so it may have live work
}

// add takes the place's current count, and returns how many messages are new. Mark follows a fall only after dipTime.
func (m *deadLetterMark) add(count int64, now time.Time) int64 {
	if count < m.Mark {
		if m.LowSince.IsZero() || count < m.Low {
			m.Low = count
		}
		m.LowSince = earlier(m.LowSince, now)
		if now.Sub(m.LowSince) < dipTime {
			return 0
		}
		m.Mark = m.Low
	}
	added := count - m.Mark
	m.Mark = count
	m.Low = 0
	m.LowSince = time.Time{}
	return added
}

// wave is a run of new dead letters that alarms. It is stored as JSON.
type wave struct {
	Since, EndedAt time.Time `json:",omitzero"`
	Count          int64     `json:",omitempty"`
	Peak           int64     `json:",omitempty"` // the most within waveWindow
	Places         []string  `json:",omitempty"` // the dead-letter queues that have got them; "" is the failure store

	// WasPartial is true once the wave has been due while most attempts did not fail. If most fail later, that must
	// last for its own delay before it alarms.
	WasPartial bool `json:",omitempty"`

	BusyAt time.Time `json:",omitzero"`  // when dead letters last came too fast for a wave that has ebbed
	Done   []arrival `json:",omitempty"` // the queue's finished messages within waveWindow
}

func (w *wave) isOn() bool { return !w.Since.IsZero() && w.EndedAt.IsZero() }

// rate is how many dead letters come within waveWindow at the wave's peak. For a younger wave, it is projected to the
// whole window. Otherwise a steady wave would seem to speed up, and be announced again.
func (w *wave) rate(now time.Time) int64 {
	age := min(max(now.Sub(w.Since), waveDelay), waveWindow)
	return int64(float64(w.Peak) * waveWindow.Seconds() / age.Seconds())
}

// count takes the counts of one poll. It returns how many dead letters are new, and in which places.
func (h *deadLetterHistory) count(seen incident.DeadLetters, now time.Time) (added int64, places []string) {
	for _, c := range seen.Counts {
		mark := h.Marks[c.Place]
		if mark == nil {
			mark = h.addMark(c)
		}
		mark.SeenAt = now
		mark.Waiting = c.Waiting
		mark.MayBeLive = c.MayBeLive
		mark.Full = c.IsFull && c.Waiting > 0
		n := mark.add(c.Messages, now)
		if n == 0 || c.NoNews {
			continue
		}
		added += n
		places = append(places, c.Place)
		if c.Place != "" {
			h.OnBroker += n
		}
	}
	h.Partial = !seen.Complete
	if seen.Complete {
		h.Listed = true
		h.forgetUnlisted(now)
	}
	return added, places
}

// forgetUnlisted empties, and later drops, the marks of the places that complete lists no longer have.
func (h *deadLetterHistory) forgetUnlisted(now time.Time) {
	for place, m := range h.Marks {
		switch missing := now.Sub(m.SeenAt); {
		case missing > markLifetime:
			delete(h.Marks, place)
		case missing > dipTime:
			m.Waiting = 0
		}
	}
}

// addMark starts to follow a place. The messages that it has count as old, unless the place itself is new.
func (h *deadLetterHistory) addMark(c incident.LetterCount) *deadLetterMark {
	mark := &deadLetterMark{Mark: c.Messages}
	if c.IsNew {
		mark.Mark = 0
	}
	if h.Marks == nil {
		h.Marks = map[string]*deadLetterMark{}
	}
	h.Marks[c.Place] = mark
	return mark
}

func (h *deadLetterHistory) recent() int64 { return sumOf(h.Recent) }

func sumOf(all []arrival) (n int64) {
	for _, a := range all {
		n += a.N
	}
	return n
}

// youngerThan returns the arrivals that are younger than age.
func youngerThan(all []arrival, age time.Duration, now time.Time) []arrival {
	return slices.DeleteFunc(slices.Clone(all), func(a arrival) bool { return now.Sub(time.Unix(a.At, 0)) >= age })
}

// follow takes the dead letters that are new at a poll, and begins, extends or ends a wave. done is how many messages
// were finished since the last poll, or [incident.Unknown].
func (h *deadLetterHistory) follow(added int64, places []string, done int64, now time.Time) {
	decay := math.Exp(-now.Sub(h.CountedAt).Hours())
	h.CountedAt = now
	if added == 0 && h.LastAt.IsZero() { // most queues never get a dead letter, and so store nothing more
		return
	}
	h.HourLetters = h.HourLetters*decay + float64(added)
	h.HourDone = h.HourDone*decay + float64(max(done, 0))
	h.Recent = youngerThan(h.Recent, waveWindow, now)
	countsSuccesses := done != incident.Unknown
	if added > 0 {
		h.Recent = append(h.Recent, arrival{now.Unix(), added})
		h.LastAt = now
		h.addToWave(added, places, countsSuccesses, now)
	}
	if w := &h.Wave; w.isOn() && done > 0 {
		w.Done = append(w.Done, arrival{now.Unix(), done})
	}
	h.Wave.Done = youngerThan(h.Wave.Done, waveWindow, now)
	h.endWave(countsSuccesses, now)
	h.lowerUsual(now)
}

// addToWave adds new dead letters to the wave. If none is on, it begins one, unless they stay within the usual trickle.
func (h *deadLetterHistory) addToWave(added int64, places []string, countsSuccesses bool, now time.Time) {
	w := &h.Wave
	switch {
	case w.isOn():
		w.Count += added
	case h.recent() > h.Usual, countsSuccesses && h.hasLargeShare():
		*w = wave{Since: now, Count: h.recent()}
	default:
		return
	}
	w.Peak = max(w.Peak, h.recent())
	lastMinute := sumOf(youngerThan(h.Recent, time.Minute, now))
	perWindow := lastMinute * int64(waveWindow/time.Minute)
	if lastMinute >= smallWave && perWindow*ebbFactor > w.Peak {
		w.BusyAt = now
	}
	w.Places = slices.Compact(slices.Sorted(slices.Values(append(w.Places, places...))))
}

// hasLargeShare reports whether the dead letters of about the last hour have more than twice a trickle's share of the
// finished messages. On a quiet queue, they may otherwise stay within Usual although a large share fails.
func (h *deadLetterHistory) hasLargeShare() bool {
	return h.HourLetters >= smallWave && h.HourLetters*trickleShare/2 > h.HourDone
}

// quietTime returns how long no dead letter must come for the wave to end. It is longer for a sparse wave, which would
// otherwise end in one of its gaps.
func (h *deadLetterHistory) quietTime() time.Duration {
	const meanGaps = 6
	meanGap := h.LastAt.Sub(h.Wave.Since) / time.Duration(max(h.Wave.Count-1, 1))
	return min(max(meanGaps*meanGap, waveWindow), maxWaveQuiet)
}

// endWave ends the wave if it has fallen silent, has ebbed, or has been a mere trickle for trickleTime. It may raise
// Usual, so that such a trickle does not alarm again. A wave stays on while a dead-letter queue is full, because new
// dead letters cannot be counted then.
func (h *deadLetterHistory) endWave(countsSuccesses bool, now time.Time) {
	w := &h.Wave
	if !w.isOn() || h.fullPlace() != "" {
		return
	}
	isTrickle := h.waveIsTrickle(countsSuccesses)
	switch {
	case now.Sub(h.LastAt) >= h.quietTime():
		if isTrickle && w.Peak <= max(smallWave, h.Usual+1) {
			h.SmallWaves++
			if h.SmallWaves >= trickleWaves {
				h.allowTrickle(w.Peak)
			}
		}
	case h.hasEbbed(countsSuccesses, now):
		h.allowTrickle(h.recent())

		// Take the wave out of the hourly sums. Otherwise its large share would turn the next stray dead letter into a
		// new wave.
		h.HourLetters = float64(h.recent())
		h.HourDone = float64(sumOf(w.Done))
	case isTrickle && now.Sub(w.Since) >= trickleTime:
		h.allowTrickle(min(w.Peak, h.peakByHourlyRate()))
	default:
		return
	}
	w.EndedAt = now
}

func (h *deadLetterHistory) waveIsTrickle(countsSuccesses bool) bool {
	if countsSuccesses {
		return h.HourLetters*trickleShare <= h.HourDone
	}
	return h.Wave.Peak <= uncountedTrickle
}

// hasEbbed reports whether a wave that was busy has shrunk to a trickle for a whole waveWindow. A lower rate alone is
// not enough, because it may only mean less traffic.
func (h *deadLetterHistory) hasEbbed(countsSuccesses bool, now time.Time) bool {
	w := &h.Wave
	recent := h.recent()
	isTrickle := recent <= smallWave
	if countsSuccesses {
		isTrickle = recent*trickleShare <= sumOf(w.Done)
	}
	isFarBelowPeak := recent > 0 && recent*ebbFactor <= w.Peak
	return isTrickle && isFarBelowPeak && lasted(w.BusyAt, waveWindow, now)
}

// peakByHourlyRate estimates a trickle's peak within waveWindow from its recent rate, with some room. The wave's own
// Peak may be from its start, which may have been a real incident.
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
	h.DayPeak = max(h.DayPeak, h.recent())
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

// waiting counts the dead letters that are still there.
func (h *deadLetterHistory) waiting() (n int64) {
	for _, m := range h.Marks {
		n += m.Waiting
	}
	return n
}

// waitingIn counts the messages that are still in some places.
func (h *deadLetterHistory) waitingIn(places []string) (n int64) {
	for _, place := range places {
		n += h.Marks[place].Waiting
	}
	return n
}

// possiblyLive returns those of places that may have live work, because only their names suggest failures.
func (h *deadLetterHistory) possiblyLive(places []string) []string {
	return slices.DeleteFunc(slices.Clone(places), func(place string) bool { return h.Marks[place] == nil || !h.Marks[place].MayBeLive })
}

// allMayBeLive reports whether there are places, and each may have live work.
func (h *deadLetterHistory) allMayBeLive(places []string) bool {
	return len(places) > 0 && len(h.possiblyLive(places)) == len(places)
}

func (h *deadLetterHistory) allPlaces() []string { return slices.Sorted(maps.Keys(h.Marks)) }

// fullPlace returns the first dead-letter queue, by name, that was at its length limit at the last count, or "".
func (h *deadLetterHistory) fullPlace() (first string) {
	for place, m := range h.Marks {
		isFull := m.Full && m.SeenAt.Equal(h.CountedAt)
		comesFirst := first == "" || place < first
		if isFull && comesFirst {
			first = place
		}
	}
	return first
}

// DeadLetterQueues returns the queue's dead-letter queues on the broker, as far as they are followed.
func (t *Track) DeadLetterQueues() []string {
	return slices.DeleteFunc(t.DeadLetterHistory.allPlaces(), func(place string) bool { return place == "" })
}

// HasListedDeadLetters reports whether DeadLetterQueues has ever been complete.
func (t *Track) HasListedDeadLetters() bool { return t.DeadLetterHistory.Listed }

// StoredDeadLetters is how many of the queue's messages the failure store had at the last poll.
func (t *Track) StoredDeadLetters() int64 { return t.DeadLetters - t.DeadLetterHistory.OnBroker }
