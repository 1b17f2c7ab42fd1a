package rabbitmq

// Browsing a quorum queue requeues its messages, which can count towards its delivery limit, at which they are dropped.
// If a policy sets that limit, only RabbitMQ's HTTP management API shows it. This file asks that API, which is
// optional.

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/connection/address"
	"github.com/holdfast-mq/holdfast/internal/driver/management"
	"github.com/holdfast-mq/holdfast/internal/driver/managementurl"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/rules/policies"
)

const (
	// settingsLifetime is how long answers are cached, so that a read of a queue and the check before it share one.
	settingsLifetime = 2 * time.Second

	// unreachablePause is how long the API is left alone after it was unreachable. Otherwise each request would time
	// out.
	unreachablePause = 30 * time.Second

	// The holdfast command guesses the API's URL if the user names none. A firewall may let nothing answer there, so a
	// guessed URL gets less time.
	guessedAPITimeout = 3 * time.Second
	namedAPITimeout   = 10 * time.Second
)

// queueSettings are what only the management API shows of a queue.
type queueSettings struct {
	Type   string         // "classic", "quorum" or "stream"
	Limit  optional.Count // the effective delivery limit; absent if there is none
	Delays bool           // the queue delays messages that are requeued
	Cure   string         // advice on how to lift the limit
}

// managementAPI is a client of the management API for one virtual host, with a short cache. It may be used
// concurrently.
type managementAPI struct {
	client  *management.Client
	vhost   string
	guessed bool // its URL is the default one for the broker's URL
	timeout time.Duration

	mu            sync.Mutex
	last          map[string]queueSettings // the cache, by queue
	lastSince     time.Time                // when the cache was last emptied
	unreachable   error                    // why the API was last found unreachable, or nil
	unreachableAt time.Time
}

// newManagementAPI returns a client for the API that conf names, or nil if it names none.
func newManagementAPI(conf Config, vhost string) (*managementAPI, error) {
	if conf.Management == "" {
		return nil, nil
	}
	url, err := managementurl.Complete(conf.Management, conf.URL) // adds the broker's login, if it has none
	if err != nil {
		return nil, err
	}
	login := conf.Credentials
	if given, err := address.ParseList(conf.Management); err == nil && given[0].User != nil { // never empty
		login = nil // the user in the API's URL takes precedence
	}
	client, err := management.New(management.Config{URL: url, VHost: vhost, Credentials: login})
	if err != nil {
		return nil, err
	}
	// The command puts its guess into conf.Management. Recognize it by guessing again.
	guess, _ := managementurl.Complete("", conf.URL)
	api := &managementAPI{client: client, vhost: vhost, guessed: conf.Management == guess, timeout: namedAPITimeout}
	if api.guessed {
		api.timeout = guessedAPITimeout
	}
	return api, nil
}

// settings returns a queue's effective settings. defaultLimit is the delivery limit of a quorum queue that sets none,
// which depends on the broker's version.
func (m *managementAPI) settings(ctx context.Context, queue string, defaultLimit optional.Count) (queueSettings, error) {
	if s, found := m.recent(queue); found {
		return s, nil
	}
	q, err := m.queue(ctx, queue)
	if err != nil {
		return queueSettings{}, err
	}
	// Effective is what the policies in force define. nil means that the API does not show that, not that none applies.
	if q.Type == "quorum" && q.Effective == nil {
		return queueSettings{}, errors.New("the management API does not show its policies yet")
	}
	s := queueSettings{Type: q.Type, Limit: policies.DeliveryLimit(q, defaultLimit), Delays: policies.DelaysReturns(q)}
	if s.Limit.Known() { // there is a limit
		s.Cure = policies.LiftDeliveryLimit(q, m.policiesOf(ctx, q), defaultLimit)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.last[queue] = s
	return s, nil
}

// recent returns the cached settings of queue. It empties a cache that has expired.
func (m *managementAPI) recent(queue string) (s queueSettings, found bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if time.Since(m.lastSince) > settingsLifetime {
		m.last = map[string]queueSettings{} // this also creates the map on first use
		m.lastSince = time.Now()
	}
	s, found = m.last[queue]
	return s, found
}

// policiesOf returns the virtual host's policies, for the advice on lifting the limit of q. It saves the request if
// neither a policy nor an operator policy applies to q.
func (m *managementAPI) policiesOf(ctx context.Context, q *management.Queue) []management.Policy {
	if q.Policy == "" && q.Operator == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, m.timeout)
	defer cancel()
	all, _ := m.client.Policies(ctx) // after an error, the advice on lifting the limit is only less exact
	return all
}

// statistics returns the queue's counts. The total leaves out the dead letters that a quorum queue keeps until their
// target has confirmed them.
func (m *managementAPI) statistics(ctx context.Context, queue string) (readcost.Statistics, error) {
	q, err := m.queue(ctx, queue)
	if err != nil {
		return readcost.Statistics{}, err
	}
	return readcost.Statistics{Total: int(q.Messages - q.DeadLetter), Ready: int(q.Ready)}, nil
}

// queue fetches a queue. If the API is unreachable, it remembers that for unreachablePause.
func (m *managementAPI) queue(ctx context.Context, name string) (*management.Queue, error) {
	if err := m.recentFailure(); err != nil {
		return nil, err
	}
	asking, cancel := context.WithTimeout(ctx, m.timeout)
	defer cancel()
	q := &management.Queue{VHost: m.vhost, Name: name}
	err := timeoutAsUnreachable(asking, m.client.Queue(asking, q))
	// Only an unreachable API is remembered, and not if the caller's own context has cut the request short.
	if !errors.Is(err, broker.ErrUnreachable) || ctx.Err() != nil {
		return q, err
	}
	if m.guessed {
		err = errors.New(managementurl.NotFound) // a wrong guess is no outage: ask for the URL
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.unreachable = err
	m.unreachableAt = time.Now()
	return nil, err
}

// recentFailure returns why the API was unreachable, if that was less than unreachablePause ago.
func (m *managementAPI) recentFailure() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if time.Since(m.unreachableAt) < unreachablePause {
		return m.unreachable
	}
	return nil
}

func (m *managementAPI) queueNames(ctx context.Context) ([]string, error) {
	if err := m.recentFailure(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, m.timeout)
	defer cancel()
	names, err := m.client.QueueNames(ctx)
	return names, timeoutAsUnreachable(ctx, err)
}

// timeoutAsUnreachable turns the error of a request whose ctx has timed out into a [broker.ErrUnreachable].
func timeoutAsUnreachable(ctx context.Context, err error) error {
	if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) && !errors.Is(err, broker.ErrUnreachable) {
		return fmt.Errorf("%w: no answer in time: %w", broker.ErrUnreachable, context.DeadlineExceeded)
	}
	return err
}
