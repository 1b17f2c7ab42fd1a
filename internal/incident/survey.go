package incident

import (
	"cmp"
	"net/url"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

// Unknown stands for a number that a broker has not given.
const Unknown = -1

// Queue is what a broker says about a source queue. Each number may be [Unknown].
type Queue struct {
	Source
	Ready, Consumers, Held int64
}

// Numbers returns the backlog and the consumers, as far as a depth tells them.
func Numbers(d broker.Depth, err error) (ready, consumers int64) {
	switch {
	case err != nil:
		return Unknown, Unknown
	case d.Blind:
		return int64(d.Messages), Unknown
	}
	return int64(d.Messages), int64(d.Consumers)
}

// Stalled reports whether the queue has messages and no consumer.
func (q Queue) Stalled() bool { return q.Consumers == 0 && q.Ready > 0 }

// FailureQueue is a queue with failed messages that the store does not take. Source may be empty.
type FailureQueue = struct {
	Queue    string `json:"queue"`
	Source   string `json:"source,omitempty"`
	Messages int64  `json:"messages"`
}

// Listing has the untaken queues of a broker. Unless it is Complete, there may be others.
type Listing struct {
	Broker   string
	Untaken  []FailureQueue
	Complete bool
}

// ListingOf returns the listing of a scan that has ended with err.
func ListingOf[Q ~FailureQueue](brokerName string, untaken []Q, err error) Listing {
	l := Listing{Broker: brokerName, Complete: err == nil}
	for _, q := range untaken {
		l.Untaken = append(l.Untaken, FailureQueue(q))
	}
	return l
}

// Survey is one look at the brokers. It says nothing about the queues that it lacks.
type Survey struct {
	Queues   []Queue
	Listings []Listing
}

func (in Source) key() string { return url.PathEscape(in.Broker) + "/" + in.Queue }

// Observe raises and clears the incidents of queues. It returns the keys of those that it could judge.
func (l *List) Observe(s Survey, brakes Brakes, teamOf func(Source) string, now time.Time) (judged map[string]bool) {
	o := observer{l, teamOf, now, map[string]bool{}}
	for _, q := range s.Queues {
		o.observeConsumer(q, brakes)
		o.observeHold(q)
	}
	for _, listing := range s.Listings {
		o.observeListing(listing)
	}
	return o.judged
}

type observer struct {
	list   *List
	teamOf func(Source) string
	now    time.Time
	judged map[string]bool
}

func (o observer) raise(key string, at Source, in Incident) {
	in.Sources = []Source{at}
	in.Team = o.teamOf(at)
	in.Owner = in.Team
	o.judged[key] = true
	o.list.Raise(key, in.Kind+"/"+Source{at.Broker, cmp.Or(in.Place, at.Queue)}.key(), in, o.now)
}

func (o observer) clear(key string) {
	o.judged[key] = true
	o.list.Clear(key, o.now)
}

func (o observer) observeConsumer(q Queue, brakes Brakes) {
	key := "consumer/" + q.key()
	if q.Ready == Unknown {
		return
	}
	switch group, braked := brakes.Observe(q, o.now); {
	case braked:
		o.raise(key, q.Source, Incident{Kind: Braked, Count: q.Ready, Group: group, Link: "outages#braked"})
	case q.Stalled():
		o.raise(key, q.Source, Incident{Kind: Stalled, Count: q.Ready, Link: "outages#idle"})
	default:
		o.clear(key)
		if o.list.Open[key] == nil {
			brakes.forget(q.Source, o.now)
		}
	}
}

func (o observer) observeHold(q Queue) {
	key := "hold/" + q.key()
	switch e := o.list.Open[key]; {
	case q.Held == Unknown:
	case q.Held == 0:
		o.clear(key)
	case q.Stalled() && (e == nil || e.Pending): // one outage is one incident
		delete(o.list.Open, key)
	default:
		o.raise(key, q.Source, Incident{Kind: Held, Count: q.Held, Link: "outages"})
	}
}

func (o observer) observeListing(listing Listing) {
	for _, q := range listing.Untaken {
		owner := Source{listing.Broker, cmp.Or(q.Source, q.Queue)}
		o.raise("untaken/"+Source{listing.Broker, q.Queue}.key(), owner, Incident{Kind: Untaken, Count: q.Messages, Place: q.Queue, Link: "#untaken"})
	}
	for key, e := range o.list.Open {
		if listing.Complete && e.Kind == Untaken && e.Sources[0].Broker == listing.Broker && !o.judged[key] {
			o.clear(key)
		}
	}
}
