package incident

import "cmp"

// Up to release 0.0.7, a hold had an incident of its own.
const holdPrefix = "hold/"

func (in Source) holdKey() string { return holdPrefix + in.key() }

// observeReleasedHold makes such an incident the queue's, with the same id. If both were announced, each gets its end.
func (o observer) observeReleasedHold(v Verdict) {
	key := v.holdKey()
	e := o.list.Open[key]
	switch {
	case e == nil:
	case e.Pending:
		delete(o.list.Open, key)
	case o.announced(v.consumerKey()) == nil:
		delete(o.list.Open, key)
		e.FirstKey = cmp.Or(e.FirstKey, key)
		e.Key = v.consumerKey()
		e.Link = v.Link()
		o.list.Open[e.Key] = e
	case v.Unwatched:
		o.dismiss(key, v.Dismissal)
	case v.Held == 0:
		o.clear(key)
	case v.Held > 0:
		o.announced(v.consumerKey()).Hold.Covered = v.Hold.Since
		o.raise(key, v.Source, Incident{Kind: Held, Count: v.Held, Link: v.Link(), Snoozed: v.Incident.Snoozed})
	}
}
