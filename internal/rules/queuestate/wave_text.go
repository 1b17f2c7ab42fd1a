package queuestate

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// This file words a wave, which is a run of new dead letters. A place is the name of a dead-letter queue, or "" for the
// failure store. If only its name suggests failures, as with payment.failed, a queue may have live work instead, and
// the texts must not claim that its messages have failed.

// describe words the wave: how many messages have come, and how many wait where.
func (h *deadLetterHistory) describe(now time.Time) string {
	w := &h.Wave
	text := fmt.Sprintf("%s in the last %s", textfmt.Amount(w.Count, "new "+h.noun()), formatWait(max(now.Sub(w.Since), time.Minute)))
	places := h.placesWithMessages()
	switch waiting := h.waitingIn(places); {
	case h.firstFullQueue() != "":
		text += ". " + h.describeFull()
	case waiting == w.Count: // as many wait as have come, so one number is enough
		text += placesAfter(", in ", w.Places)
	case waiting > w.Count:
		text += ". With older ones, there are now " + textfmt.Number(waiting) + placesAfter(" in ", places)
	default:
		text += ". " + h.describeWaiting()
	}
	for _, place := range h.thatMayHaveLiveWork(w.Places) {
		text += ". The name " + place + " suggests failures, but that queue may have live work"
	}
	return text
}

// describeBriefly words the wave without its count, which may differ from the queue's number of failed messages.
func (h *deadLetterHistory) describeBriefly() string {
	if h.firstFullQueue() != "" {
		return h.describeFull()
	}
	if h.noneWaits() {
		return "It has had new " + h.noun() + "s, and none waits any more"
	}
	return "It gets new " + h.noun() + "s"
}

func (h *deadLetterHistory) describeUnknownCount() string {
	if h.waveMayBeLive() {
		return "New messages came to " + joinPlaces(h.Wave.Places) + ", and serve cannot count them now"
	}
	return "It got dead letters, and serve cannot count them now"
}

func (h *deadLetterHistory) describeFull() string {
	place := h.firstFullQueue()
	if h.Marks[place].MayBeLive {
		return "The queue " + place + ", whose name suggests failures, is full, so the broker may drop messages, and serve cannot count new ones"
	}
	return "The dead-letter queue " + place + " is full, so the broker may drop dead letters, and serve cannot count new ones"
}

func (h *deadLetterHistory) describeWaiting() string {
	places := h.placesWithMessages()
	switch n := h.waitingIn(places); n {
	case 0:
		return "None waits" + placesAfter(" in ", h.Wave.Places) + " any more"
	case 1:
		return "1 still waits" + placesAfter(" in ", places)
	default:
		return textfmt.Number(n) + " still wait" + placesAfter(" in ", places)
	}
}

// describeEnd returns the text for the end of an incident during which dead letters came. It is empty if serve has
// never seen a new one.
func (h *deadLetterHistory) describeEnd() string {
	if h.LastAt.IsZero() {
		return ""
	}
	text := "No new " + h.noun() + "s come"
	switch {
	case h.isRepaired() && h.Wave.Unreported:
		text = "The replayed messages have left the queue without a new failure, but no consumer has reported on them"
	case h.isRepaired():
		text = "The replayed messages are done"
	case h.CountedAt.Sub(h.LastAt) < waveWindow:
		text = "New " + h.noun() + "s only trickle in"
	}
	text += ". " + h.describeWaiting()
	if h.Usual > 0 {
		text += fmt.Sprintf(". Up to %d in five minutes are usual here, and will not alarm", h.Usual)
	}
	return text
}

// advice says what to do about a wave that may be live work, or has nothing left to replay. Otherwise it is empty, and
// the usual advice applies, which is a replay.
func (h *deadLetterHistory) advice() string {
	switch {
	case h.waveMayBeLive():
		return "If they have failed, find the cause. If they are live work, list " + joinPlaces(h.Wave.Places) + " under ignore in the file of serve"
	case h.noneWaits():
		return "Make sure that the cause is fixed. The alarm ends once no more have failed for some minutes"
	}
	return ""
}

func (h *deadLetterHistory) noneWaits() bool { return len(h.placesWithMessages()) == 0 }

// noun is what the texts call the messages of the wave. They are not called dead letters if some may be live work.
func (h *deadLetterHistory) noun() string {
	if len(h.thatMayHaveLiveWork(h.Wave.Places)) > 0 {
		return "message"
	}
	return "dead letter"
}

// placesWithMessages returns the places in which dead letters wait. It leaves out a queue that may have live work,
// unless that is part of the wave.
func (h *deadLetterHistory) placesWithMessages() []string {
	return slices.DeleteFunc(h.allPlaces(), func(place string) bool {
		m := h.Marks[place]
		mayBeUnrelated := m.MayBeLive && !slices.Contains(h.Wave.Places, place)
		return m.Waiting == 0 || mayBeUnrelated
	})
}

// placesAfter lists places after a preposition, or returns "" if there are none.
func placesAfter(preposition string, places []string) string {
	if len(places) == 0 {
		return ""
	}
	return preposition + joinPlaces(places)
}

func joinPlaces(places []string) string {
	var names []string
	for _, place := range places {
		names = append(names, cmp.Or(place, "the failure store"))
	}
	return strings.Join(names, " and ")
}
