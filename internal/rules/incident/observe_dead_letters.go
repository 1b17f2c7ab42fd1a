package incident

import (
	"cmp"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// This file has two rules about dead letters. It reminds people of dead-letter queues whose messages the failure store
// does not take. And it records the dead letters that come during a queue's incident, for the text of its end.

// recentDeadLetter is the age up to which a dead letter counts as having just come.
const recentDeadLetter = groupDelay

// observeListing raises a reminder for each listed dead-letter queue that has messages, and clears the broker's other
// reminders.
func (o observer) observeListing(listing Listing) {
	for _, q := range listing.Untaken {
		if q.Messages > 0 && !listing.OnlyWatched {
			key := "untaken/" + Source{listing.Broker, q.Queue}.key()
			// The reminder belongs to the queue in which the messages failed, if that is known.
			o.raise(key, Source{listing.Broker, cmp.Or(q.Source, q.Queue)}, listing.reminderOf(q))
		}
	}
	if !listing.Complete { // a queue that the listing lacks may still need its reminder
		return
	}
	for key, e := range o.list.Open {
		isReminder := e.Kind == Untaken && !e.IsWave()
		if isReminder && e.Sources[0].Broker == listing.Broker && !o.judged[key] {
			e.Dismissal = listing.endingOf(e.Place)
			o.clear(key)
		}
	}
}

// reminderOf returns the reminder for q. A queue with a name such as payment.failed may have live work instead of
// failures. If that is in doubt, the text says so.
func (l Listing) reminderOf(q FailureQueue) Incident {
	in := Incident{Kind: Untaken, Count: q.Messages, Place: q.Queue, Link: "#untaken"}
	isRefused := slices.Contains(l.Refused, q.Queue)
	if !q.MayBeLive && !isRefused {
		return in
	}
	in.MayBeLive = true
	in.Text = "It has " + textfmt.Amount(q.Messages, "message") + ", and its name suggests failures. "
	in.Advice = "If they are live work, list it under ignore in the file of serve. "
	if isRefused {
		in.Text += "Serve has refused to take it, because a message there has no record of a failure"
		in.Advice += "If all have failed, list it under unchecked_dead_letters"
	} else {
		in.Text += "The store does not take it"
		in.Advice += "If they have failed, list it under dead_letters"
	}
	return in
}

// endingOf says why a queue needs no reminder any more, or is empty if the listing does not show why. A queue that is
// missing from the listing may still have all its messages: serve stops counting a queue once it is configured to take
// it, even if it then takes nothing.
func (l Listing) endingOf(queue string) string {
	switch {
	case l.OnlyWatched:
		return "Serve now announces only new dead letters. The old ones may still wait"
	case slices.ContainsFunc(l.Untaken, func(q FailureQueue) bool { return q.Queue == queue && q.Messages == 0 }):
		return "The queue is empty"
	case slices.Contains(l.Refused, queue):
		return "Serve has refused to take the queue, because it seems to have live work. It leaves the messages there, and no longer counts them"
	}
	return ""
}

// addDeadLettersToIncidents records the verdict's dead letters in the open incidents that they concern. The
// notification that ends such an incident then mentions them.
func (o observer) addDeadLettersToIncidents(v Verdict, listings []Listing) {
	for _, key := range []string{v.stateKey(), v.legacyHoldKey()} {
		if e := o.list.Open[key]; e != nil {
			e.noteDeadLetters(v.DeadLetters)
		}
	}
	if o.now.Sub(v.DeadLetters.LastAt) > recentDeadLetter {
		return
	}
	// A dead-letter queue that several queues share has its own verdict. Its new messages may come from any of them.
	for _, listing := range listings {
		for _, source := range listing.Sources[v.Queue] {
			if e := o.list.Open[Source{v.Broker, source}.stateKey()]; e != nil && listing.Broker == v.Broker {
				e.DeadLettersIn = v.Queue
				e.DeadLettersMayBeLive = v.DeadLetters.MayBeLive
			}
		}
	}
}

// noteDeadLetters records the queue's own dead letters, if the incident is about them, or if some came during it or
// just before.
func (e *Entry) noteDeadLetters(news DeadLetterNews) {
	if e.IsWave() || news.LastAt.After(e.Since.Add(-recentDeadLetter)) {
		e.DeadLetterEnding = news.Ending
		e.DeadLetterRate = news.Rate
		isFailureStore := func(place string) bool { return place == "" }
		e.DeadLetterQueues = slices.DeleteFunc(slices.Clone(news.Places), isFailureStore)
	}
}
