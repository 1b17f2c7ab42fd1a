package main

import (
	"slices"
	"time"
)

// observations holds everything that is known at the end of a run.
type observations struct {
	orders     []order
	successes  []success      // in the order of time
	dead       map[order]bool // found in a dead-letter queue
	deadTwice  map[order]bool // found there more than once
	waiting    map[order]bool // found in any other queue
	unreadable int            // messages that the broker counts but does not hand out, such as dead letters without a target

	faultBegan, faultEnded, runEnded time.Time
}

func (e *observations) clearQueued() {
	e.dead = map[order]bool{}
	e.deadTwice = map[order]bool{}
	e.waiting = map[order]bool{}
}

// recordQueued notes a message that was in a queue at the end.
func (e observations) recordQueued(o order, dead bool) {
	switch {
	case !dead:
		e.waiting[o] = true
	case e.dead[o]:
		e.deadTwice[o] = true
	default:
		e.dead[o] = true
	}
}

// A score counts the outcomes of one run's messages. The page explains each figure.
type score struct {
	Lost      int     `json:"lost"`
	Stuck     int     `json:"stuck"`
	Twice     int     `json:"twice"`
	Unmarked  int     `json:"unmarked"`
	DeadTwice int     `json:"dead_twice"`
	Innocents int     `json:"innocents"`
	Pause     float64 `json:"pause_seconds"`
	Back      float64 `json:"back_seconds"`

	// Only under a fault of the service.
	Done    float64 `json:"done_seconds,omitempty"`
	Refused int     `json:"refused,omitempty"`
}

func (e observations) score() score {
	s := e.counts()
	s.Pause = e.longestPause(e.faultBegan)
	s.Back = e.longestPause(e.faultEnded)
	return s
}

// counts is the score without its times.
func (e observations) counts() score {
	s := score{DeadTwice: len(e.deadTwice)}
	handled := map[order][]success{}
	for _, c := range e.successes {
		handled[c.order] = append(handled[c.order], c)
	}
	for _, o := range e.orders {
		if calls := handled[o]; len(calls) > 1 {
			s.Twice++
			// A repeat is the call that began later. It may well end before the slow call that it repeats.
			slices.SortFunc(calls, func(a, b success) int { return a.call - b.call })
			if slices.ContainsFunc(calls[1:], func(c success) bool { return !c.marked }) {
				s.Unmarked++
			}
		}
		switch {
		case e.dead[o] && o.kind().innocent():
			s.Innocents++
		case e.dead[o], len(handled[o]) > 0:
		case e.waiting[o]:
			s.Stuck++
		default:
			s.Lost++
		}
	}
	// We cannot tell which messages the unreadable ones are, so the library gets the benefit of the doubt.
	excused := min(s.Lost, e.unreadable)
	s.Lost = s.Lost - excused
	s.Stuck = s.Stuck + excused
	return s
}

// longestPause is the longest time in seconds, after from, in which no call succeeded although good messages waited.
// The time until the first success would be too kind: a consumer may finish what it has prefetched, and only then stand still.
func (e observations) longestPause(from time.Time) float64 {
	var longest time.Duration
	until := e.backlogEnded()
	for _, c := range e.successes {
		if c.at.After(from) && !c.at.After(until) {
			longest = max(longest, c.at.Sub(from))
			from = c.at
		}
	}
	return max(longest, until.Sub(from)).Round(100 * time.Millisecond).Seconds()
}

// backlogEnded is when the last good message was first handled, or the end of the run if one still waits.
func (e observations) backlogEnded() (at time.Time) {
	handled := map[order]bool{}
	for _, c := range e.successes {
		if c.order.kind() == good && !handled[c.order] {
			handled[c.order] = true
			at = c.at
		}
	}
	for o := range e.waiting {
		if o.kind() == good && !handled[o] && !e.dead[o] {
			return e.runEnded
		}
	}
	return at
}
