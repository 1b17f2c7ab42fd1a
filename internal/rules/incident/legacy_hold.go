package incident

import "cmp"

// legacyHoldPrefix begins the key under which releases up to 0.0.7 kept a separate incident for a queue's held
// messages, which wait for another try after their last attempt. Such an entry may still be open after an upgrade.
const legacyHoldPrefix = "hold/"

func (s Source) legacyHoldKey() string { return legacyHoldPrefix + s.key() }

// observeLegacyHold turns such an entry into the queue's one incident, with the same id. If the queue already has an
// alarm, both entries stay, so that each gets its end.
func (o observer) observeLegacyHold(v Verdict) {
	key := v.legacyHoldKey()
	e := o.list.Open[key]
	if e == nil {
		return
	}
	queueEntry := o.dueEntry(v.stateKey())
	switch {
	case e.Pending: // it was never announced
		delete(o.list.Open, key)
	case queueEntry == nil:
		delete(o.list.Open, key)
		e.FirstKey = cmp.Or(e.FirstKey, key)
		e.Key = v.stateKey()
		e.Link = v.Link()
		o.list.Open[e.Key] = e
	case v.Unwatched:
		o.dismissIfGiven(key, v.Dismissal)
	case v.Held == 0:
		o.clear(key)
	case v.Held > 0: // otherwise their number is unknown, and the entry stays as it is
		queueEntry.Hold.Covered = v.Hold.Since // the old entry has announced these messages
		o.raise(key, v.Source, Incident{Kind: Held, Count: v.Held, Link: v.Link(), Snoozed: v.Incident.Snoozed})
	}
}
