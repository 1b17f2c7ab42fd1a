package management

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// Snapshot reads all lists, some concurrently. [Snapshot].Denied names what the user may not see. An error has a class
// such as [broker.ErrUnreachable] or [broker.ErrCredentials]. It is [broker.ErrMissing] if the virtual host does not
// exist, or is closed to the user.
//
// It makes one call for each list, and one more for each 500 queues, exchanges, connections or channels. If a broker
// has more than 2,000 queues, only those with messages or consumers get statistics, 500 at most, with one call each.
func (c *Client) Snapshot(ctx context.Context) (*Snapshot, error) {
	callsBefore := c.calls.Load()
	s := &Snapshot{}
	if err := c.readOverview(ctx, s); err != nil {
		return nil, err
	}
	var mu sync.Mutex
	var errs []error
	slots := make(chan struct{}, maxConcurrentCalls)
	var reading sync.WaitGroup
	for _, endpoint := range endpointsFor(s.Overview) {
		slots <- struct{}{}
		reading.Go(func() {
			defer func() { <-slots }()
			part, err := c.readList(ctx, endpoint)
			mu.Lock()
			defer mu.Unlock()
			errs = append(errs, err)
			s.merge(part)
		})
	}
	reading.Wait()
	if err := firstError(errs); err != nil {
		return nil, err
	}
	s.updateConsumerCounts()
	if s.Overview.StatsOff {
		s.completeWithoutStatistics()
	} else if s.Overview.Queues > largeBrokerQueues {
		if err := c.loadBusyQueueStatistics(ctx, s); err != nil {
			return nil, err
		}
	}
	s.countNonServiceConsumers()
	if c.vhost != "" {
		s.filterVHost(c.vhost)
	}
	slices.Sort(s.Denied)
	s.Denied = slices.Compact(s.Denied)
	s.TakenAt = time.Now()
	s.Calls = int(c.calls.Load() - callsBefore)
	return s, nil
}

// readList reads one list into a partial snapshot. If the list is optional and cannot be read, the result has only a
// line in Denied.
func (c *Client) readList(ctx context.Context, endpoint listEndpoint) (*Snapshot, error) {
	var part Snapshot
	err := c.list(ctx, endpoint, &part)
	switch {
	case errors.Is(err, errDenied): // for a required list, c.list returns another error
		return &Snapshot{Denied: []string{listName(endpoint.path) + " may not be read: give the user " + endpoint.grant}}, nil
	case err != nil && !endpoint.required && ctx.Err() == nil:
		return &Snapshot{Denied: []string{listName(endpoint.path) + " could not be read: " + err.Error()}}, nil
	default:
		return &part, err
	}
}

// ListsClients reports whether the lists of channels and consumers could be read.
func (s *Snapshot) ListsClients() bool {
	return !s.Overview.StatsOff && !s.lacksList("channels") && !s.lacksList("consumers")
}

func (s *Snapshot) lacksList(path string) bool {
	return slices.ContainsFunc(s.Denied, func(line string) bool { return strings.HasPrefix(line, listName(path)) })
}

// updateConsumerCounts raises each queue's count of consumers to the number in the list of consumers. The queue's own
// count is some seconds old, and missing on a broker with many queues.
func (s *Snapshot) updateConsumerCounts() {
	listed := map[[2]string]int64{} // by virtual host and queue
	for _, c := range s.Consumers {
		listed[[2]string{c.VHost, c.Queue}]++
	}
	for i := range s.Queues {
		q := &s.Queues[i]
		q.Consumers = max(q.Consumers, listed[[2]string{q.VHost, q.Name}])
	}
}

// scanTagPrefix starts the tag of a consumer with which Holdfast reads failed messages. Package broker/rabbitmq sets
// it.
const scanTagPrefix = "holdfast sift "

// Passing reports whether the consumer is not a service, but one of Holdfast's readers of failed messages: a command
// that scans a queue, holdfast serve as it empties one into a database, or a consumer that takes its held messages
// back.
func (c Consumer) Passing() bool { return strings.HasPrefix(c.Tag, scanTagPrefix) }

// countNonServiceConsumers fills in [Queue].Passing. The list of consumers is newer than a queue's own count, so a
// consumer that is counted but not listed has left. Without the complete list, Passing stays 0.
func (s *Snapshot) countNonServiceConsumers() {
	if !s.ListsClients() || s.lacksList("nodes") { // a user who may not list nodes may see only their own consumers
		return
	}
	services := map[[2]string]int64{} // by virtual host and queue
	for _, c := range s.Consumers {
		if !c.Passing() {
			services[[2]string{c.VHost, c.Queue}]++
		}
	}
	for i := range s.Queues {
		q := &s.Queues[i]
		q.Passing = max(q.Consumers-services[[2]string{q.VHost, q.Name}], 0)
	}
}

// firstError returns the first error that is not nil. Joining them would report a broker that is down once for each
// call.
func firstError(errs []error) error {
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}

// merge appends the lists of a partial snapshot. Each list comes from only one part.
func (s *Snapshot) merge(p *Snapshot) {
	s.Nodes = append(s.Nodes, p.Nodes...)
	s.Queues = append(s.Queues, p.Queues...)
	s.Exchanges = append(s.Exchanges, p.Exchanges...)
	s.Bindings = append(s.Bindings, p.Bindings...)
	s.Policies = append(s.Policies, p.Policies...)
	s.Permissions = append(s.Permissions, p.Permissions...)
	s.TopicPermissions = append(s.TopicPermissions, p.TopicPermissions...)
	s.Connections = append(s.Connections, p.Connections...)
	s.Channels = append(s.Channels, p.Channels...)
	s.Consumers = append(s.Consumers, p.Consumers...)
	s.Denied = append(s.Denied, p.Denied...)
}

// readOverview fills in s.Overview, and the times that show whether the broker's clock is right.
func (c *Client) readOverview(ctx context.Context, s *Snapshot) error {
	asked := time.Now()
	err := c.get(ctx, "overview", func(resp *http.Response) error {
		s.RoundTrip = time.Since(asked)
		s.AskedAt = asked.Add(s.RoundTrip / 2)
		s.ServerTime, _ = http.ParseTime(resp.Header.Get("Date")) // stays zero without a valid header
		var o object
		if err := decode(resp.Body, &o); err != nil {
			return err
		}
		s.Overview = Overview{
			Product: o.text("product_name"), Version: o.text("rabbitmq_version"), Cluster: o.text("cluster_name"),
			RatesMode: o.text("rates_mode"), StatsOff: o.boolean("disable_stats"), DefaultType: o.text("default_queue_type"),
			Queues: o.object("object_totals").number("queues"), Connections: o.object("churn_rates").number("connection_created"),
		}
		return nil
	})
	if errors.Is(err, errNotFound) {
		return fmt.Errorf("%w: there is no management API at %s", broker.ErrUnreachable, c.base)
	}
	if errors.Is(err, errDenied) {
		return fmt.Errorf("%w: the management API at %s shows %q nothing: give the user %s", broker.ErrPermission, c.base.Host, c.user, monitoringGrant)
	}
	return err
}

// list reads all pages of a list, and passes each entry to endpoint.add, together with s.
func (c *Client) list(ctx context.Context, endpoint listEndpoint, s *Snapshot) error {
	take := func(o object) { endpoint.add(s, o) }
	for page := 1; ; page++ {
		pages := 0
		err := c.get(ctx, c.pagePath(endpoint, page), func(resp *http.Response) (err error) {
			pages, err = decodePage(resp.Body, take)
			return err
		})
		if errors.Is(err, errDenied) && endpoint.required {
			return fmt.Errorf("%w: user %[2]q cannot see a virtual host %[3]q. If it exists, let the user look, and nothing else: rabbitmqctl set_permissions -p %[4]s %[5]s '^$' '^$' '^$'",
				broker.ErrMissing, c.user, c.vhost, textfmt.ShellWord(c.vhost), textfmt.ShellOperands(c.user))
		}
		if page > 1 && errors.Is(err, errNoPage) {
			return nil // the list has shrunk since we read the previous page
		}
		if err != nil || page >= pages {
			return err
		}
	}
}

// pagePath returns the path and the query for one page of a list. Pages count from 1.
func (c *Client) pagePath(endpoint listEndpoint, page int) string {
	path := endpoint.path
	if endpoint.perVHost && c.vhost != "" {
		path += "/" + url.PathEscape(c.vhost)
	}
	var query []string
	if endpoint.paged {
		query = append(query, fmt.Sprintf("page=%d&page_size=%d", page, pageSize))
	}
	if endpoint.options != "" {
		query = append(query, endpoint.options)
	}
	if endpoint.columns != "" {
		query = append(query, "columns="+endpoint.columns)
	}
	if len(query) == 0 {
		return path
	}
	return path + "?" + strings.Join(query, "&")
}
