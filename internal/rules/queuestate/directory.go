package queuestate

import (
	"cmp"
	"time"

	"github.com/holdfast-mq/holdfast/internal/consumer/report"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// Directory is a summary of all queues' records. The console answers the consumers' reports from it, and serve (the
// monitoring server) uses it to choose what to poll.
type Directory struct {
	At        time.Time
	Queues    map[incident.Source]Listing
	BrokerIDs map[string]queues.BrokerID // by the broker's name
}

// Listing is one queue of a [Directory].
type Listing struct {
	Control // the operators' settings

	Replicas    int64 // the running consumers that have reported lately
	Active      int64 // those of them that have had messages since their last report
	HasReported bool  // some consumer has reported, perhaps long ago

	// These are copied from the queue's [Track].
	Expected         bool // it would be missed if it vanished
	Unwell           bool // it may alarm
	KeepsDeadLetters bool // it is a dead-letter queue with a state of its own
}

// Answer returns the settings for a replica, which is a consumer that has just sent a report. active says whether it
// has work.
//
// The queue's rate is divided among the replicas that have work. An idle replica gets the rate divided by all replicas,
// since a burst may reach them all at once.
func (l Listing) Answer(active bool, now time.Time) report.Answer {
	sharers := l.Replicas
	if active {
		sharers = cmp.Or(l.Active, sharers)
	}
	return report.Answer{
		Version:          l.Version,
		Paused:           l.Paused(),
		Rate:             l.Rate / float64(max(sharers, 1)),
		PassBrakeSeconds: int64(max(l.PassBrakeUntil.Sub(now), 0).Seconds()),
		IntervalSeconds:  int64(report.Interval.Seconds()),
	}
}
