package contents

import (
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/message/queuename"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// The monitoring server records a state for each queue, with the numbers of its last poll. Those may be older than a
// replay. This file combines them with what the failure store has right now, to get a queue's current number of failed
// messages. Start with [Kept.Count].
//
// A real store has taken its messages off the broker. A console without one uses a "temporary copy" instead, whose
// messages are also still on the broker, and must not count twice.

// Backlog counts the stored messages that have failed in Queue, and were taken from the failure queue Place. Queue is
// empty if they do not say where they failed. Owner is then the queue or topic to which a replay would send them, if
// any. The fields are those of failures.Backlog, which converts to this type.
type Backlog struct {
	Broker, Place, Queue string
	Waiting              int64
	Oldest               time.Time
	Undated              bool
	Owner                string
}

// Copy describes what a temporary copy has left out of a failure queue, when it read that at ReadAt.
type Copy struct {
	Unread, Live int64 // messages that it did not read, and those without a record of a failure
	ReadAt       time.Time
}

// Kept counts what a failure store, or a temporary copy, has at this moment. The zero value is an empty store.
type Kept struct {
	// Copies is nil unless the store is a temporary copy. Its keys name the copied queues.
	Copies map[incident.Source]Copy

	// Both have all backlogs: by the queue in which their messages have failed, and by the failure queue that had them.
	byOrigin, byPlace map[incident.Source][]Backlog
}

// Add records some stored messages.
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

// CountAsPolled sets the number of failed messages in s from the server's last poll alone.
func CountAsPolled(s *queuestate.Status) {
	var k Kept
	k.setTotals(s, Place{Failed: s.FailedParts.InStore})
}

// Count sets the current number of failed messages in s. It also lists the stored messages that do not say in which
// queue they have failed: in s.FailedParts.Adopted if they count for this queue, and in s.Unnamed if they do not.
func (k *Kept) Count(s *queuestate.Status) {
	var inStore Place
	s.Unnamed = nil
	s.FailedParts.Adopted = nil
	for _, b := range k.backlogsOf(s) {
		letters := queues.UnnamedLetters{Place: b.Place, Topic: b.Queue, Messages: b.Waiting}
		switch {
		case !countsFor(b, s):
			s.Unnamed = append(s.Unnamed, letters)
		case NamesNoQueue(b.Queue, s.Queue):
			s.FailedParts.Adopted = append(s.FailedParts.Adopted, letters)
		}
		if !k.isCopiedQueueOf(s, b.Place) { // otherwise onBroker counts them
			inStore.add(b, s)
		}
	}
	k.setTotals(s, inStore)
}

// setTotals adds the messages on the broker and the held ones to inStore, and sets the totals in s.
func (k *Kept) setTotals(s *queuestate.Status, inStore Place) {
	onBroker := k.onBroker(s)
	s.FailedCount = Failed(append(onBroker, inStore, PlaceOfSum(s.FailedParts.InHold), PlaceOfSum(s.HeldInPlace))...)
	var unread []Place
	for _, p := range onBroker {
		unread = append(unread, p.unreadPart())
	}
	s.FailedParts.Unread = Failed(unread...)
}

// add counts the messages of b as failures of the queue of s, or else as unassigned.
func (p *Place) add(b Backlog, s *queuestate.Status) {
	if countsFor(b, s) {
		p.Failed += b.Waiting
	} else {
		p.Unassigned += b.Waiting
	}
}

// isCopiedQueueOf reports whether the store is a temporary copy, and place is one of the dead-letter queues of s.
func (k *Kept) isCopiedQueueOf(s *queuestate.Status, place string) bool {
	return k.Copies != nil && slices.Contains(s.DeadLetterQueues, place)
}

// backlogsOf returns the stored messages that have failed in the queue of s, or may have.
func (k *Kept) backlogsOf(s *queuestate.Status) []Backlog {
	onThisBroker := func(name string) incident.Source { return incident.Source{Broker: s.Broker, Queue: name} }
	topic, _, isGroup := strings.Cut(s.Queue, "/")
	naming := k.byOrigin[s.Source] // those that name this queue, or its topic
	if isGroup {
		naming = slices.Concat(naming, k.byOrigin[onThisBroker(topic)])
	}
	all := slices.Clone(naming)
	// Messages that name no queue may have failed here if their failure queue is named after this queue, or also has
	// messages that name it.
	for _, b := range k.byOrigin[onThisBroker("")] {
		sharesFailureQueue := slices.ContainsFunc(naming, func(other Backlog) bool { return other.Place == b.Place })
		if sharesFailureQueue || queuename.NamedAfter(b.Place, s.Queue) || queuename.NamedAfter(b.Place, topic) {
			all = append(all, b)
		}
	}
	// Take a copied dead-letter queue whole. The broker's routes show that all its messages belong to s, even if
	// they name one of its delay queues.
	all = slices.DeleteFunc(all, func(b Backlog) bool { return k.isCopiedQueueOf(s, b.Place) })
	for _, place := range s.DeadLetterQueues {
		if k.isCopiedQueueOf(s, place) {
			all = append(all, k.byPlace[onThisBroker(place)]...)
		}
	}
	return all
}

// countsFor reports whether b, a result of [Kept.backlogsOf], counts among the failed messages of s.
func countsFor(b Backlog, s *queuestate.Status) bool {
	topic, _, _ := strings.Cut(s.Queue, "/")
	switch {
	case !NamesNoQueue(b.Queue, s.Queue), b.Place == s.Queue: // s may be the state of the dead-letter queue itself
		return true
	case b.Queue == "" && b.Owner != s.Queue && b.Owner != topic: // a replay would not send them here
		return false
	}
	return !s.FailedParts.HasOtherGroups // another group of the same topic may have failed on them
}

// onBroker describes those parked and dead-letter queues of s whose messages are still on the broker. With a temporary
// copy, there are two counts of each: the copy's and the poll's. The copy knows of a replay at once, so its count wins,
// unless new dead letters have come since it was read.
func (k *Kept) onBroker(s *queuestate.Status) []Place {
	parts := &s.FailedParts
	isCopyBeforeSearch := k.Copies != nil && !parts.Listed // nobody has looked for the queue's dead letters yet
	places := []Place{{IsIncomplete: parts.MayLackQueues || isCopyBeforeSearch}}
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
			if isCopyCurrent := copied.ReadAt.After(parts.LastNewAt); isCopyCurrent {
				p.Unread = copied.Unread
			} else {
				polledBeyondCopy := p.Unread - p.Failed - p.Unassigned - p.Live
				p.Unread = max(polledBeyondCopy, copied.Unread)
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

// Total counts the failed messages of all queues, each once. It includes those that belong to none of the states.
// isUnlisted says that the list untaken may be incomplete.
func (k *Kept) Total(states []*queuestate.Status, untaken []Untaken, isUnlisted bool) queues.FailedCount {
	var places []Place
	countedWithState := map[incident.Source]bool{}
	for _, s := range states {
		// Once a server has looked for a queue's dead letters (Listed), onBroker says whether they are complete, and
		// isUnlisted is ignored.
		isUnlisted = isUnlisted && !s.FailedParts.Listed
		places = append(places, PlaceOfSum(s.FailedParts.InHold), PlaceOfSum(s.HeldInPlace))
		for _, p := range k.onBroker(s) {
			p.Failed += p.Unassigned // for the total, it does not matter where they have failed
			p.Unassigned = 0
			places = append(places, p)
		}
		for _, name := range s.DeadLetterQueues {
			countedWithState[incident.Source{Broker: s.Broker, Queue: name}] = true
		}
	}
	// Add the stored messages. Those of a temporary copy are counted above if their queue belongs to a state.
	for at, backlogs := range k.byPlace {
		for _, b := range backlogs {
			if k.Copies == nil || !countedWithState[at] {
				places = append(places, Place{Failed: b.Waiting})
			}
		}
	}
	// Add the queues on the broker that neither of the loops above has counted.
	for _, q := range untaken {
		isCopied := k.Copies != nil && len(k.byPlace[q.Source]) > 0
		if !countedWithState[q.Source] && !isCopied {
			places = append(places, Place{Unread: q.Messages, IsDoubtful: q.MayBeLive})
		}
	}
	return Failed(append(places, Place{IsIncomplete: isUnlisted})...)
}
