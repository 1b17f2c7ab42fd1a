package incident

import (
	"cmp"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// observeListing reminds people of the queues that the store should perhaps take.
func (o observer) observeListing(listing Listing) {
	for _, q := range listing.Untaken {
		if q.Messages > 0 && !listing.OnlyWatched {
			key := "untaken/" + Source{listing.Broker, q.Queue}.key()
			o.raise(key, Source{listing.Broker, cmp.Or(q.Source, q.Queue)}, listing.reminderOf(q))
		}
	}
	for key, e := range o.list.Open {
		if !listing.Complete || e.Kind != Untaken || e.IsWave() || e.Sources[0].Broker != listing.Broker || o.judged[key] {
			continue
		}
		e.Dismissal = listing.endingOf(e.Place)
		o.clear(key)
	}
}

// reminderOf calls the messages of q failed only if more than its name suggests that.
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

// endingOf says why a queue needs no reminder any more, or is empty if the listing does not show that. A queue that is
// missing from it may still have all its messages: serve does not count one that it is set to take, even if it takes nothing.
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

// noteDeadLetters keeps the end of an incident from being an all-clear, if its queue's messages may have failed.
func (o observer) noteDeadLetters(v Verdict, listings []Listing) {
	for _, key := range []string{v.consumerKey(), v.holdKey()} {
		if e := o.list.Open[key]; e != nil {
			e.noteDeadLetters(v.DeadLetters)
		}
	}
	if o.now.Sub(v.DeadLetters.LastAt) > groupDelay {
		return
	}
	for _, listing := range listings {
		for _, source := range listing.Sources[v.Queue] {
			if e := o.list.Open[Source{v.Broker, source}.consumerKey()]; e != nil && listing.Broker == v.Broker {
				e.DeadLettersIn = v.Queue
				e.DeadLettersMayBeLive = v.DeadLetters.MayBeLive
			}
		}
	}
}

func (e *Entry) noteDeadLetters(news DeadLetterNews) {
	if e.IsWave() || news.LastAt.After(e.Since.Add(-groupDelay)) {
		e.DeadLetterEnding = news.Ending
		e.DeadLetterRate = news.Rate
		e.DeadLetterQueues = slices.DeleteFunc(slices.Clone(news.Places), func(place string) bool { return place == "" })
	}
}
