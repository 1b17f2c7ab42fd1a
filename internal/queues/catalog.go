package queues

import (
	"context"
	"errors"
	"sync"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
)

// ErrNoList says that a broker has no way to list its queues.
var ErrNoList = errors.New("this broker cannot list its queues")

// Driver is what a catalog needs of a broker. It also uses [broker.FailureQueueFinder] and [broker.Surveyor].
type Driver interface {
	broker.Sifter
	broker.Places
}

// Catalog knows in which queues of one broker failed messages wait. It lists the queues once, so make a new one to see
// changes. It may be used from several goroutines.
type Catalog struct {
	Broker string
	Driver Driver

	// Topology lists all queues of a broker whose driver cannot. Work queues have no Role. It may be nil.
	Topology func(context.Context) ([]FailureQueue, error)

	// CostlyList says that listing takes calls for each queue, so that a lookup of one name avoids it.
	CostlyList bool

	// Read says whether a message has a record of a failure, and in which queue it failed, if that is known.
	Read func(*broker.Stored) (recorded bool, source string)

	// Stored reports whether a failure store has taken the messages of a queue. It may be nil.
	Stored func(queue string) bool

	// StoredSources counts a queue's failed messages in that store by their source, with "" for unknown. It may be nil.
	StoredSources func(queue string) map[string]int

	samples sync.Map // of contents, by queue

	once    sync.Once
	listed  []FailureQueue
	byName  map[string]FailureQueue
	listErr error
}

// All returns every failure queue, also the empty ones. It fails if nothing could be listed.
func (c *Catalog) All(ctx context.Context) (l Listing, err error) {
	listed, err := c.list(ctx)
	if err != nil && len(listed) == 0 {
		return l, err
	}
	l.Whole = true
	l.addGap("", err)
	var unexplained []string
	for _, q := range listed {
		if q.Role == "" && q.Evidence == EvidenceName && q.Messages > 0 {
			q = c.judgeByRecords(ctx, q)
		}
		if q.Role != "" {
			l.Queues = append(l.Queues, q)
		} else if q.Unexplained {
			unexplained = append(unexplained, q.Name)
		}
	}
	l.addUnexplained(unexplained)
	if c.CostlyList { // such drivers list no holds
		for _, q := range listed {
			if q.Role == RoleParked && len(q.Sources) > 0 {
				c.addHold(ctx, &l, q.Sources[0])
			}
		}
	}
	return l, nil
}

// Listed returns what the broker's list says of a queue, and asks nothing else.
func (c *Catalog) Listed(ctx context.Context, queue string) (q FailureQueue, found bool) {
	_, _ = c.list(ctx) // All and Of report the error
	q, found = c.byName[queue]
	return q, found
}

func (c *Catalog) list(ctx context.Context) ([]FailureQueue, error) {
	c.once.Do(func() {
		listed, err := c.askDriver(ctx, "")
		if errors.Is(err, ErrNoList) && c.Topology != nil {
			listed, err = c.Topology(ctx)
		}
		c.listErr = err
		c.byName = map[string]FailureQueue{}
		for _, q := range listed {
			q.Broker = c.Broker
			q.Conventional = q.Conventional || queuename.Unmistakable(q.Name)
			c.listed = append(c.listed, q)
			c.byName[q.Name] = q
		}
	})
	return c.listed, c.listErr
}

func (c *Catalog) askDriver(ctx context.Context, source string) (all []FailureQueue, err error) {
	finder, can := c.Driver.(broker.FailureQueueFinder)
	if !can {
		return nil, ErrNoList
	}
	found, err := finder.FailureQueues(ctx, source)
	for _, f := range found {
		q := c.ours(f.Queue, RoleParked, f.Sources...)
		switch {
		case f.Held:
			q.Role = RoleHold
		case f.Retries:
			q.Role = RoleRetry
		case f.ByName:
			q = c.namedForFailures(ctx, f.Queue, f.Sources...)
		case !f.Parked:
			q = c.routed(f.Queue, f.Sources...)
		}
		all = append(all, q)
	}
	return all, err
}

func (c *Catalog) ours(queue string, role Role, sources ...string) FailureQueue {
	return FailureQueue{Broker: c.Broker, Name: queue, Role: role, Evidence: EvidenceOurs, Sources: sources}
}

func (c *Catalog) routed(queue string, sources ...string) FailureQueue {
	return FailureQueue{Broker: c.Broker, Name: queue, Role: RoleDead, Evidence: EvidenceRoute, Sources: sources}
}

func (c *Catalog) namedForFailures(ctx context.Context, queue string, sources ...string) FailureQueue {
	conventional := queuename.Conventional(queue, func(owner string) bool { return c.exists(ctx, owner) })
	if source := ParkedSource(c.Driver, queue); source != "" {
		conventional = c.exists(ctx, source)
	}
	return FailureQueue{Broker: c.Broker, Name: queue, Role: RoleDead, Evidence: EvidenceName, Sources: sources, Conventional: conventional}
}

func (c *Catalog) exists(ctx context.Context, queue string) bool {
	_, err := broker.DescribeQueue(ctx, c.Driver, queue)
	return err == nil
}

func (c *Catalog) stored(queue string) bool { return c.Stored != nil && c.Stored(queue) }
