package console

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/failures"
)

// Untaken is a parked or dead-letter queue that has messages, and that the store does not take.
type Untaken struct {
	Queue    string `json:"queue"`
	Source   string `json:"source,omitempty"` // the queue in which its messages have failed, if that is known
	Messages int64  `json:"messages"`

	// MayBeLive says that only its name suggests failures, so its messages do not count as failed until they are read.
	MayBeLive bool `json:"may_be_live,omitempty"`
}

// looks returns the last poll of each broker that is polled. It has at least one.
func (p *queuePoller) looks() (all []Look) {
	for _, b := range p.brokers {
		if b.Look != nil {
			all = append(all, b.Look())
		}
	}
	if all == nil {
		return []Look{p.doctorPoll()}
	}
	return all
}

func (p *queuePoller) countFindings() (n int) {
	for _, l := range p.looks() {
		n += len(l.Report.Findings)
	}
	return n
}

// unwatched says which queues have no state. The texts name queues, so only those who see all get them.
func (p *queuePoller) unwatched(part *failures.Store) (texts []string) {
	if !part.Whole() {
		return nil
	}
	for _, l := range p.looks() {
		texts = append(texts, l.Unwatched...)
	}
	return texts
}

func (p *queuePoller) onlyWatches() bool {
	return slices.ContainsFunc(p.looks(), func(l Look) bool { return l.OnlyWatches })
}

// sources returns the queues that services consume: those of the configuration, and those that were found.
func (b *Broker) sources() []string {
	if b.Look == nil {
		return b.Queues
	}
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(b.Queues, b.Look().Sources))))
}

// untakenQueues is what the brokers have beside the store.
type untakenQueues struct {
	Messages int64          `json:"messages"`
	Queues   []untakenQueue `json:"queues,omitempty"` // the most messages first

	// Uncounted says where there may be more.
	Uncounted []string `json:"uncounted,omitempty"`
}

// MayBeLive reports whether some of the messages may be live work.
func (u untakenQueues) MayBeLive() bool {
	return slices.ContainsFunc(u.Queues, func(q untakenQueue) bool { return q.MayBeLive })
}

// Noun calls the messages failed only if none may be live work.
func (u untakenQueues) Noun() string {
	if u.MayBeLive() {
		return "message"
	}
	return "failed message"
}

type untakenQueue struct {
	Broker string `json:"broker"`
	Untaken
}

// untaken returns those of a scoped store. An error may name other queues, so only those who see all get its text.
func (p *queuePoller) untaken(part *failures.Store) (u untakenQueues) {
	for _, l := range p.looks() {
		for _, q := range l.Untaken {
			if part.HasSource(failures.Source{Broker: l.Broker, Queue: cmp.Or(q.Source, q.Queue)}) {
				u.Messages += q.Messages
				u.Queues = append(u.Queues, untakenQueue{l.Broker, q})
			}
		}
		switch {
		case l.Unlisted == nil:
		case part.Whole():
			u.Uncounted = append(u.Uncounted, fmt.Sprintf("Other queues on %s may have failed messages: %v", l.Broker, l.Unlisted))
		case len(u.Uncounted) == 0:
			u.Uncounted = []string{"Other queues may have failed messages: serve could not list all queues"}
		}
	}
	slices.SortStableFunc(u.Queues, func(a, b untakenQueue) int { return cmp.Compare(b.Messages, a.Messages) })
	return u
}
