package console

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/driver/management"
)

// The program that runs the console, such as holdfast serve, polls each broker for the doctor's checks, and passes the
// last result in as a [Look]. The functions here read those results, and ask no broker themselves.

// Untaken is a parked or dead-letter queue that has messages, and that serve does not move into the failure store.
type Untaken struct {
	Queue    string `json:"queue"`
	Source   string `json:"source,omitempty"` // the queue in which its messages have failed, if that is known
	Messages int64  `json:"messages"`

	// MayBeLive says that only the queue's name suggests failures, as with payment.failed. Its messages may be ordinary
	// work, so they do not count as failed until they are read.
	MayBeLive bool `json:"may_be_live,omitempty"`
}

// doctorPolls returns the last result for each broker that has a Look. If none has, it returns that of [Config].Look,
// which may be zero.
func (c *console) doctorPolls() (all []Look) {
	for _, b := range c.Brokers {
		if b.Look != nil {
			all = append(all, b.Look())
		}
	}
	if all == nil {
		return []Look{c.Look()}
	}
	return all
}

func (c *console) countFindings() (n int) {
	for _, poll := range c.doctorPolls() {
		n += len(poll.Report.Findings)
	}
	return n
}

// lookSummary is called while a page is open. It has serve poll the queues if that is due, and returns a text that
// changes with what the store does not record of the brokers.
func (c *console) lookSummary(ctx context.Context) string {
	const noWait = 0
	c.askForPoll(ctx, maxRecordAge, noWait)
	return fmt.Sprint(c.countFindings(), c.untaken(c.Store).Messages)
}

// unwatchedNotes returns sentences about the queues that serve does not watch. They name queues, so only a user who
// sees all queues gets them.
func (c *console) unwatchedNotes(scopedStore *failures.Store) (texts []string) {
	if !scopedStore.Whole() {
		return nil
	}
	for _, poll := range c.doctorPolls() {
		texts = append(texts, poll.Unwatched...)
	}
	return texts
}

// onlyWatches reports whether serve only raises alarms, and moves no messages into the store.
func (c *console) onlyWatches() bool {
	return slices.ContainsFunc(c.doctorPolls(), func(poll Look) bool { return poll.OnlyWatches })
}

// sources returns the queues that services consume: those of the configuration, and those that were found.
func (b *Broker) sources() []string {
	if b.Look == nil {
		return b.Queues
	}
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(b.Queues, b.Look().Sources))))
}

// untakenQueues sums up the [Untaken] queues of all brokers.
type untakenQueues struct {
	Messages int64          `json:"messages"`
	Queues   []untakenQueue `json:"queues,omitempty"` // the most messages first

	// Uncounted has sentences that say where there may be more messages.
	Uncounted []string `json:"uncounted,omitempty"`
}

// MayBeLive reports whether some of the messages may be live work.
func (u untakenQueues) MayBeLive() bool {
	return slices.ContainsFunc(u.Queues, func(q untakenQueue) bool { return q.MayBeLive })
}

// Noun is the word for these messages on a page. It calls them failed only if none may be ordinary work.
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

// untaken returns the [Untaken] queues that belong to the user's source queues.
func (c *console) untaken(scopedStore *failures.Store) (u untakenQueues) {
	for _, poll := range c.doctorPolls() {
		for _, q := range poll.Untaken {
			if scopedStore.HasSource(failures.Source{Broker: poll.Broker, Queue: cmp.Or(q.Source, q.Queue)}) {
				u.Messages += q.Messages
				u.Queues = append(u.Queues, untakenQueue{poll.Broker, q})
			}
		}
		if poll.Unlisted == nil { // the poll has listed the queues without an error
			continue
		}
		// The error may name other teams' queues, so only a user who sees all queues gets its text.
		switch {
		case scopedStore.Whole():
			u.Uncounted = append(u.Uncounted, fmt.Sprintf("Other queues on %s may have failed messages: %v", poll.Broker, poll.Unlisted))
		case len(u.Uncounted) == 0:
			u.Uncounted = []string{"Other queues may have failed messages: serve could not list all queues"}
		}
	}
	slices.SortStableFunc(u.Queues, func(a, b untakenQueue) int { return cmp.Compare(b.Messages, a.Messages) })
	return u
}

// listedQueueNames returns the names of the broker's queues, as RabbitMQ's management API has last listed them. It is
// empty for other brokers.
func (b *Broker) listedQueueNames() []string {
	if b.Look == nil {
		return nil
	}
	return slices.Sorted(maps.Keys(b.Look().listedQueues()))
}

func (l Look) listedQueues() map[string]*management.Queue {
	listed := map[string]*management.Queue{}
	if l.Facts == nil || l.Facts.RabbitMQ == nil {
		return listed
	}
	for i := range l.Facts.RabbitMQ.Queues {
		if q := &l.Facts.RabbitMQ.Queues[i]; q.VHost == l.VHost {
			listed[q.Name] = q
		}
	}
	return listed
}

// listedMessageCounts returns the number of messages in each queue that has some, as RabbitMQ's management API has last
// said. It is nil for other brokers.
func (b *Broker) listedMessageCounts() map[string]int {
	if b.Look == nil {
		return nil
	}
	poll := b.Look()
	if poll.Facts == nil || poll.Facts.RabbitMQ == nil {
		return nil
	}
	counted := map[string]int{}
	for i := range poll.Facts.RabbitMQ.Queues {
		if q := &poll.Facts.RabbitMQ.Queues[i]; q.VHost == poll.VHost && q.Messages > 0 {
			counted[q.Name] = int(q.Messages)
		}
	}
	return counted
}
