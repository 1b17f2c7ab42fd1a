package contents

import (
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/incident"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// Backlog is the waiting messages with one origin that a store has taken from one place. Its fields are those of
// failures.Backlog, which converts to it.
type Backlog struct {
	Broker, Place, Queue string
	Waiting              int64
	Oldest               time.Time
	Undated              bool
	Owner                string
}

// Copy is what a temporary copy knows of a queue whose messages stay on the broker.
type Copy struct {
	Unread, Live int64 // as in [Place]
	ReadAt       time.Time
}

// Kept is what a failure store, or a temporary copy, has at this moment. A queue's state only has the numbers of a
// server's last poll, which may be older than a replay. The zero value is an empty store.
type Kept struct {
	// Copies is nil unless the store is a temporary copy. Its keys name the copied queues.
	Copies map[incident.Source]Copy

	byOrigin, byPlace map[incident.Source][]Backlog
}

// Add takes note of stored messages.
func (k *Kept) Add(b Backlog) {
	if k.byPlace == nil {
		k.byOrigin = map[incident.Source][]Backlog{}
		k.byPlace = map[incident.Source][]Backlog{}
	}
	origin := incident.Source{Broker: b.Broker, Queue: b.Queue}
	place := incident.Source{Broker: b.Broker, Queue: b.Place}
	k.byOrigin[origin] = append(k.byOrigin[origin], b)
	k.byPlace[place] = append(k.byPlace[place], b)
}

// CountAsPolled gives a state the number of its failed messages as of a server's last poll.
func CountAsPolled(s *queuestate.Status) {
	var k Kept
	k.count(s, Place{Failed: s.FailedParts.InStore})
}

// Count gives a state the current number of its failed messages.
func (k *Kept) Count(s *queuestate.Status) {
	var inStore Place
	s.Unnamed = nil
	s.FailedParts.Adopted = nil
	for _, b := range k.backlogsOf(s) {
		letters := queues.UnnamedLetters{Place: b.Place, Topic: b.Queue, Messages: b.Waiting}
		switch {
		case !isOwn(b, s):
			s.Unnamed = append(s.Unnamed, letters)
		case NamesNoQueue(b.Queue, s.Queue):
			s.FailedParts.Adopted = append(s.FailedParts.Adopted, letters)
		}
		if !k.copies(s, b.Place) {
			inStore.add(b, s)
		}
	}
	k.count(s, inStore)
}

func (k *Kept) count(s *queuestate.Status, inStore Place) {
	onBroker := k.onBroker(s)
	s.FailedCount = Failed(append(onBroker, inStore, Counted(s.FailedParts.InHold))...)
	var unread []Place
	for _, p := range onBroker {
		unread = append(unread, p.unreadPart())
	}
	s.FailedParts.Unread = Failed(unread...)
}

func (p *Place) add(b Backlog, s *queuestate.Status) {
	if isOwn(b, s) {
		p.Failed += b.Waiting
	} else {
		p.Unnamed += b.Waiting
	}
}

// copies reports whether the store is a copy of one of the queue's own dead-letter queues.
func (k *Kept) copies(s *queuestate.Status, place string) bool {
	return k.Copies != nil && slices.Contains(s.DeadLetterQueues, place)
}

// backlogsOf returns the stored messages that have failed in a queue, or may have.
func (k *Kept) backlogsOf(s *queuestate.Status) []Backlog {
	on := func(name string) incident.Source { return incident.Source{Broker: s.Broker, Queue: name} }
	topic, _, isGroup := strings.Cut(s.Queue, "/")
	named := k.byOrigin[s.Source]
	if isGroup {
		named = slices.Concat(named, k.byOrigin[on(topic)])
	}
	all := slices.Clone(named)
	for _, b := range k.byOrigin[on("")] {
		liesBeside := slices.ContainsFunc(named, func(own Backlog) bool { return own.Place == b.Place })
		if liesBeside || queuename.NamedAfter(b.Place, s.Queue) || queuename.NamedAfter(b.Place, topic) {
			all = append(all, b)
		}
	}
	all = slices.DeleteFunc(all, func(b Backlog) bool { return k.copies(s, b.Place) })
	for _, place := range s.DeadLetterQueues {
		if k.copies(s, place) { // the broker's routes show that all are its own, even if they name its delay queue
			all = append(all, k.byPlace[on(place)]...)
		}
	}
	return all
}

// isOwn reports whether one of [Kept.backlogsOf] counts for the queue. A dead-letter queue that has a state of its own
// counts all its letters.
func isOwn(b Backlog, s *queuestate.Status) bool {
	topic, _, _ := strings.Cut(s.Queue, "/")
	switch {
	case !NamesNoQueue(b.Queue, s.Queue), b.Place == s.Queue:
		return true
	case b.Queue == "" && b.Owner != s.Queue && b.Owner != topic:
		return false
	}
	return !s.FailedParts.HasOtherGroups
}

// onBroker describes the queue's parked and dead-letter queues that no store takes. It prefers a copy, which
// knows of a replay at once, unless dead letters have come since that was read.
func (k *Kept) onBroker(s *queuestate.Status) []Place {
	parts := &s.FailedParts
	mayLackQueues := parts.MayLackQueues || k.Copies != nil && !parts.Listed
	places := []Place{{IsIncomplete: mayLackQueues}}
	for _, name := range s.DeadLetterQueues {
		polled := parts.OnBroker[name]
		p := Place{Unread: max(polled.Messages, 0), IsDoubtful: polled.MayBeLive, IsIncomplete: polled.Messages == Uncounted}
		if k.Copies != nil {
			at := incident.Source{Broker: s.Broker, Queue: name}
			for _, b := range k.byPlace[at] {
				p.add(b, s)
			}
			copied := k.Copies[at]
			p.Live = copied.Live
			p.IsDoubtful = p.IsDoubtful || copied.Live > 0
			p.Unread = max(p.Unread-p.Failed-p.Unnamed-p.Live, copied.Unread)
			if copied.ReadAt.After(parts.LastNewAt) {
				p.Unread = copied.Unread
			}
		}
		places = append(places, p)
	}
	return places
}

// Untaken is a parked or dead-letter queue that no store takes.
type Untaken struct {
	incident.Source
	Messages  int64
	MayBeLive bool
}

// Total counts each failed message once, also those that belong to no queue with a state. isUnlisted says that untaken
// may be incomplete.
func (k *Kept) Total(states []*queuestate.Status, untaken []Untaken, isUnlisted bool) queues.FailedCount {
	var places []Place
	owned := map[incident.Source]bool{}
	for _, s := range states {
		isUnlisted = isUnlisted && !s.FailedParts.Listed // then its own places say whether they were counted
		places = append(places, Counted(s.FailedParts.InHold))
		for _, p := range k.onBroker(s) {
			p.Failed += p.Unnamed
			p.Unnamed = 0
			places = append(places, p)
		}
		for _, name := range s.DeadLetterQueues {
			owned[incident.Source{Broker: s.Broker, Queue: name}] = true
		}
	}
	for at, backlogs := range k.byPlace {
		for _, b := range backlogs {
			if k.Copies == nil || !owned[at] {
				places = append(places, Place{Failed: b.Waiting})
			}
		}
	}
	for _, q := range untaken {
		isCopied := k.Copies != nil && len(k.byPlace[q.Source]) > 0
		if !owned[q.Source] && !isCopied {
			places = append(places, Place{Unread: q.Messages, IsDoubtful: q.MayBeLive})
		}
	}
	return Failed(append(places, Place{IsIncomplete: isUnlisted})...)
}
