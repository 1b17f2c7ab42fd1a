package incident

import (
	"cmp"
	"slices"
)

// observeListing reminds people of the queues that the store should perhaps take.
func (o observer) observeListing(listing Listing) {
	for _, q := range listing.Untaken {
		if q.Messages > 0 && !listing.OnlyWatched {
			key := "untaken/" + Source{listing.Broker, q.Queue}.key()
			o.raise(key, Source{listing.Broker, cmp.Or(q.Source, q.Queue)}, Incident{Kind: Untaken, Count: q.Messages, Place: q.Queue, Link: "#untaken"})
		}
	}
	for key, e := range o.list.Open {
		if !listing.Complete || e.Kind != Untaken || e.IsWave() || e.Sources[0].Broker != listing.Broker || o.judged[key] {
			continue
		}
		if listing.OnlyWatched {
			e.Dismissal = "Serve now announces only new dead letters. The old ones may still wait"
		}
		o.clear(key)
	}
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
