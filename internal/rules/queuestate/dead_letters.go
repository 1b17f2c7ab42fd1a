package queuestate

import (
	"maps"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

// This file counts a queue's new dead letters. The depth of a dead-letter queue may be months old, so only its growth
// counts. Dead letters lie in places: a place is the name of a dead-letter queue, or "" for the failure store.
// dead_letters_wave.go decides when the new ones are worth an alarm.

const (
	// dipTime is how long a count must stay low before the fall is believed. While somebody reads a dead-letter queue,
	// its broker may leave those messages out of the count.
	dipTime = 75 * time.Second

	// unlistedPlaceLifetime is how long the count of a dead-letter queue is kept once the broker no longer lists it.
	unlistedPlaceLifetime = time.Hour
)

// deadLetterHistory is the stored record of a queue's dead letters.
type deadLetterHistory struct {
	Marks     map[string]*placeCounter `json:",omitempty"` // by place
	Listed    bool                     `json:",omitempty"` // some poll has listed all of the queue's places
	Partial   bool                     `json:",omitempty"` // the last poll may have missed some
	CountedAt time.Time                `json:",omitzero"`

	OnBroker int64     `json:",omitempty"` // the running total of new dead letters outside the failure store
	Recent   []arrival `json:",omitempty"` // the new ones within waveWindow
	LastAt   time.Time `json:",omitzero"`  // when the last new one was seen
	Wave     wave      `json:",omitzero"`  // the current run of new ones that alarms, or else the last

	// Some queues get a few dead letters all the time. These fields learn such a trickle.
	Usual      int64     `json:",omitempty"` // how many may come within waveWindow without an alarm
	SmallWaves int       `json:",omitempty"` // how many waves were small enough to be a trickle
	DayBegan   time.Time `json:",omitzero"`  // once a day, Usual is lowered to what that day has needed
	DayPeak    int64     `json:",omitempty"` // the most within waveWindow since DayBegan

	// These sum the new dead letters and the finished messages of about the last hour. They decay exponentially.
	HourLetters, HourDone float64 `json:",omitempty"`
}

// placeCounter follows the number of messages in one place.
type placeCounter struct {
	Mark     int64     `json:",omitempty"` // messages above this count are new
	Low      int64     `json:",omitempty"` // the lowest count since LowSince
	LowSince time.Time `json:",omitzero"`  // since when the count has been below Mark, or zero
	Waiting  int64     `json:",omitempty"` // the messages that nobody has dealt with
	Full     bool      `json:",omitempty"` // the queue is at its length limit
	SeenAt   time.Time

	MayBeLive bool `json:",omitempty"` // only the queue's name suggests failures, so it may have live work
}

// add takes the place's current count, and returns how many messages are new. Mark is a high-water mark, which a lower
// count replaces only after dipTime. For example, if 50 falls to 0 while somebody reads the queue, the return to 50 is
// nothing new.
func (m *placeCounter) add(count int64, now time.Time) int64 {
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

// takeCounts records the counts of one poll. It returns how many dead letters are new, and in which places.
func (h *deadLetterHistory) takeCounts(seen incident.DeadLetters, now time.Time) (added int64, places []string) {
	for _, c := range seen.Counts {
		counter := h.Marks[c.Place]
		if counter == nil {
			counter = h.addPlace(c)
		}
		counter.SeenAt = now
		counter.Waiting = c.Waiting
		counter.MayBeLive = c.MayBeLive
		counter.Full = c.IsFull && c.Waiting > 0
		n := counter.add(c.Messages, now)
		if n == 0 || c.NoNews { // NoNews: these messages failed long ago, or their error is muted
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

// forgetUnlisted deals with the places that a complete list no longer has. They count as empty after dipTime, and are
// forgotten after unlistedPlaceLifetime.
func (h *deadLetterHistory) forgetUnlisted(now time.Time) {
	for place, m := range h.Marks {
		switch missing := now.Sub(m.SeenAt); {
		case missing > unlistedPlaceLifetime:
			delete(h.Marks, place)
		case missing > dipTime:
			m.Waiting = 0
		}
	}
}

// addPlace starts to follow a place. The messages that it has count as old, unless the place itself is new.
func (h *deadLetterHistory) addPlace(c incident.LetterCount) *placeCounter {
	counter := &placeCounter{Mark: c.Messages}
	if c.IsNew {
		counter.Mark = 0
	}
	if h.Marks == nil {
		h.Marks = map[string]*placeCounter{}
	}
	h.Marks[c.Place] = counter
	return counter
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

// thatMayHaveLiveWork returns those of places that may have live work, because only their names suggest failures.
func (h *deadLetterHistory) thatMayHaveLiveWork(places []string) []string {
	return slices.DeleteFunc(slices.Clone(places), func(place string) bool { return h.Marks[place] == nil || !h.Marks[place].MayBeLive })
}

// allMayHaveLiveWork reports whether there are places, and each may have live work.
func (h *deadLetterHistory) allMayHaveLiveWork(places []string) bool {
	return len(places) > 0 && len(h.thatMayHaveLiveWork(places)) == len(places)
}

func (h *deadLetterHistory) allPlaces() []string { return slices.Sorted(maps.Keys(h.Marks)) }

// firstFullQueue returns the first dead-letter queue, by name, that was at its length limit at the last count, or "".
func (h *deadLetterHistory) firstFullQueue() (first string) {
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

// StoredDeadLetters is how many of the queue's messages the failure store had at the last poll. [Queue.Observe] has
// made DeadLetters the sum of those and OnBroker.
func (t *Track) StoredDeadLetters() int64 { return t.DeadLetters - t.DeadLetterHistory.OnBroker }
