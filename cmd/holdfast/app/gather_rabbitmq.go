package app

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/driver/management"
	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
)

// This file has the probe that asks RabbitMQ's management API.

// rabbitMQProbe asks the management API. It takes two snapshots, c.Observe apart. It takes just one if c.Observe is 0,
// if c.Before supplies the earlier one, or if statistics are off, so that a second would show nothing new.
func (c GatherConfig) rabbitMQProbe() sourceProbe {
	return sourceProbe{source: doctor.SourceRabbitMQ, name: "RabbitMQ", run: func(ctx context.Context) (func(*doctor.Facts), error) {
		client, err := management.New(management.Config{URL: c.Management, VHost: c.VHost})
		if err != nil {
			return nil, err
		}
		last, err := c.snapshot(ctx, client)
		if err != nil {
			return nil, err
		}
		before := c.Before
		needsSecond := before == nil && c.Observe > 0 && !last.Overview.StatsOff
		if needsSecond && wait.Sleep(ctx, c.Observe) {
			first := last
			if last, err = c.snapshot(ctx, client); err != nil {
				return nil, err // the first snapshot says nothing about a broker that has just gone down
			}
			before = first
		}
		return func(f *doctor.Facts) {
			f.RabbitMQ = last
			f.Before = before
		}, nil
	}}
}

func (c GatherConfig) snapshot(ctx context.Context, client *management.Client) (*management.Snapshot, error) {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	s, err := client.Snapshot(ctx)
	return s, classifyTimeout(ctx, err)
}

// withOtherServicesNamespaces returns the given namespace, followed by those of other services. A namespace is the
// prefix of the names that Holdfast's consumers share. It is recognised by its queue NS.unrouted, together with its
// exchanges NS and NS.return.
func withOtherServicesNamespaces(s *management.Snapshot, given string) []string {
	type exchange struct{ vhost, name string }
	exists := map[exchange]bool{}
	for i := range s.Exchanges {
		exists[exchange{s.Exchanges[i].VHost, s.Exchanges[i].Name}] = true
	}
	found := map[string]bool{}
	for i := range s.Queues {
		q := &s.Queues[i]
		ns, isUnrouted := strings.CutSuffix(q.Name, ".unrouted")
		if isUnrouted && exists[exchange{q.VHost, ns}] && exists[exchange{q.VHost, ns + ".return"}] {
			found[ns] = true
		}
	}
	delete(found, given)
	all := []string{given}
	for ns := range found {
		all = append(all, ns)
	}
	slices.Sort(all[1:])
	return all
}

// gatherOldestAges fills f.Heads with the time at which the oldest message of each parked queue failed. It needs the
// list of queues, and a successful login over AMQP.
func (c GatherConfig) gatherOldestAges(ctx context.Context, f *doctor.Facts) {
	if !c.OldestAges || f.Service == nil || f.Service.Login != nil { // Login is the login's error
		return
	}
	b, err := c.Open(ctx, c.Broker)
	if err != nil {
		return // unlikely, since the login probe has just opened the broker
	}
	defer func() { _ = b.Close() }()
	cache := oldestAgeCache{sifter: b, vhost: f.Service.VHost, runByPerson: true}
	cache.refresh(ctx, f)
	f.Heads = map[doctor.Head]time.Time{}
	for queue, entry := range cache.entries {
		if !entry.failedAt.IsZero() {
			f.Heads[doctor.Head{VHost: cache.vhost, Queue: queue}] = entry.failedAt
		}
	}
}

// gatherHistory fetches the past statistics of the queues and channels for which two snapshots are inconclusive
// ([doctor.Facts.Open]). It stops at the first error, and the checks then report less.
func (c GatherConfig) gatherHistory(ctx context.Context, f *doctor.Facts) {
	client, err := management.New(management.Config{URL: c.Management, VHost: c.VHost})
	if err != nil {
		return // unlikely, since the probe has just used this URL
	}
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	f.Past = map[string][]management.Minute{}
	for _, path := range f.Open() {
		if f.Past[path], err = client.Past(ctx, path); err != nil {
			return
		}
	}
}
