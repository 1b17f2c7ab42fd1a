package management

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"sync"

	"github.com/holdfast-mq/holdfast/broker"
)

// A page of 500 queues with statistics costs the broker about a second, which is too slow for 10,000
// queues. Above largeBrokerQueues, statistics are requested only for queues with messages or consumers, and for at most
// maxDetailedQueues.
var (
	largeBrokerQueues int64 = 2000
	maxDetailedQueues       = 500
)

// withoutStatistics changes the endpoint of the queues so that it lists them with their lengths, but without
// statistics. It asks for all at once, because the broker would build the whole list anew for each page.
func withoutStatistics(endpoint listEndpoint) listEndpoint {
	endpoint.paged = false
	endpoint.options = "disable_stats=true&enable_queue_totals=true"
	add := endpoint.add
	endpoint.add = func(s *Snapshot, o object) {
		add(s, o)
		s.Queues[len(s.Queues)-1].Brief = true
	}
	return endpoint
}

// QueueNames lists the names of the queues. It is one cheap call, however many there are.
func (c *Client) QueueNames(ctx context.Context) (names []string, err error) {
	addName := func(_ *Snapshot, o object) { names = append(names, o.text("name")) }
	err = c.list(ctx, listEndpoint{path: "queues", required: true, perVHost: true, options: "disable_stats=true", columns: "name", add: addName}, nil)
	return names, err
}

// loadBusyQueueStatistics completes the snapshot of a large broker, whose queues were listed without statistics. It
// requests them for each queue that has messages or consumers, the longest first.
func (c *Client) loadBusyQueueStatistics(ctx context.Context, s *Snapshot) error {
	var busy []*Queue
	for i := range s.Queues {
		q := &s.Queues[i]
		if q.Effective == nil {
			q.Effective = s.policyDefinition(q.VHost, q.Policy) // before RabbitMQ 4, the short list lacks the definition
		}
		if q.Messages > 0 || q.Consumers > 0 {
			busy = append(busy, q)
		}
	}
	slices.SortStableFunc(busy, func(a, b *Queue) int { return cmp.Compare(b.Messages, a.Messages) })
	if len(busy) > maxDetailedQueues {
		s.Denied = append(s.Denied, fmt.Sprintf("whether %d of %d queues move: there are too many; look at one virtual host at a time", len(busy)-maxDetailedQueues, len(s.Queues)))
		busy = busy[:maxDetailedQueues]
	}
	errs := make([]error, len(busy))
	slots := make(chan struct{}, maxConcurrentCalls)
	var reading sync.WaitGroup
	for i, q := range busy {
		slots <- struct{}{}
		reading.Go(func() {
			defer func() { <-slots }()
			errs[i] = c.loadStatistics(ctx, q)
		})
	}
	reading.Wait()
	return firstError(errs)
}

// loadStatistics adds the statistics to q. If the queue is gone by now, q stays as it was.
func (c *Client) loadStatistics(ctx context.Context, q *Queue) error {
	if _, err := c.readQueue(ctx, q); !errors.Is(err, errDenied) { // errNotFound wraps errDenied
		return err
	}
	return nil
}

// Queue reads one queue into q. Set q.VHost and q.Name first.
func (c *Client) Queue(ctx context.Context, q *Queue) error {
	reportsPolicies, err := c.readQueue(ctx, q)
	if err != nil || len(q.Effective) > 0 {
		return err
	}
	if !reportsPolicies {
		return c.loadPolicies(ctx, q)
	}
	// The broker says that no policy applies, but a new one takes some seconds to show. So match the policies here,
	// as far as they can be listed and evaluated.
	if all, err := c.Policies(ctx); err == nil {
		_ = q.ApplyPolicies(all)
	}
	return nil
}

// readQueue replaces q with the broker's details of that queue. reportsPolicies is true if the answer has the field for
// the effect of policies, even if that is empty.
func (c *Client) readQueue(ctx context.Context, q *Queue) (reportsPolicies bool, err error) {
	path := "queues/" + url.PathEscape(q.VHost) + "/" + url.PathEscape(q.Name) + "?columns=" + queueColumns
	err = c.get(ctx, path, func(resp *http.Response) error {
		var o object
		if err := decode(resp.Body, &o); err != nil {
			return err
		}
		_, reportsPolicies = o["effective_policy_definition"]
		var decoded Snapshot
		addQueue(&decoded, o)
		knownConsumers := q.Consumers
		*q = decoded.Queues[0]
		q.Consumers = max(q.Consumers, knownConsumers) // keep the count of [Snapshot.updateConsumerCounts], which can be newer
		return nil
	})
	if errors.Is(err, errNotFound) { // RabbitMQ also says so to a user who has no permissions on the virtual host
		return false, fmt.Errorf("the management API at %s shows no queue %q to %q: check its URL, and the user's permissions on the virtual host %q: %w",
			c.base.Host, q.Name, c.user, q.VHost, err)
	}
	if errors.Is(err, errDenied) {
		return false, fmt.Errorf("%w: the management API at %s does not show queues to %q, who needs the tag monitoring and permissions on the virtual host %q: %w",
			broker.ErrPermission, c.base.Host, c.user, q.VHost, err)
	}
	return reportsPolicies, err
}

// policyDefinition returns the definition of the policy with that name, or nil. It ignores operator policies.
func (s *Snapshot) policyDefinition(vhost, name string) Arguments {
	for _, p := range s.Policies {
		if p.VHost == vhost && p.Name == name && !p.Operator {
			return p.Definition
		}
	}
	return nil
}
