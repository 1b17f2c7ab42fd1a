package app

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/doctor/management"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/rules/policies"
)

const (
	// settingsLifetime lets a check and its scan share one answer.
	settingsLifetime = 2 * time.Second

	// unreachablePause spares a command one timeout for each question.
	unreachablePause = 30 * time.Second

	guessedSettingsTimeout = 3 * time.Second
)

// readSettings implements [readcost.Management].
type readSettings struct {
	client *management.Client
	api    ManagementAPI

	mu            sync.Mutex
	last          map[string]readcost.Settings
	lastSince     time.Time
	unreachable   error
	unreachableAt time.Time
}

// withReadSettings leaves a wrong URL to whoever needs the API for more.
func withReadSettings(ctx context.Context, cfg Config) context.Context {
	guess, _ := ManagementURL("", cfg.URL)
	api := ManagementAPI{URL: cfg.Management, VHost: VHostOf(cfg.URL), Timeout: guessedSettingsTimeout, Named: cfg.Management != guess}
	if api.Named {
		api.Timeout = routesTimeout
	}
	client, err := management.New(management.Config{URL: api.URL, VHost: api.VHost})
	if api.URL == "" || err != nil {
		return ctx
	}
	return readcost.WithManagement(ctx, &readSettings{client: client, api: api})
}

func (r *readSettings) Settings(ctx context.Context, queue string, defaultLimit optional.Count) (readcost.Settings, error) {
	if s, found := r.recent(queue); found {
		return s, nil
	}
	q, err := r.queue(ctx, queue)
	if err != nil {
		return readcost.Settings{}, err
	}
	if q.Type == "quorum" && q.Effective == nil {
		return readcost.Settings{}, errors.New("the management API does not show its policies yet")
	}
	s := readcost.Settings{Type: q.Type, Limit: policies.DeliveryLimit(q, defaultLimit), Delays: policies.DelaysReturns(q)}
	if s.Limit.Known() {
		s.Cure = policies.LiftDeliveryLimit(q, r.policiesOf(ctx, q), defaultLimit)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.last[queue] = s
	return s, nil
}

func (r *readSettings) recent(queue string) (s readcost.Settings, found bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.lastSince) > settingsLifetime {
		r.last = map[string]readcost.Settings{}
		r.lastSince = time.Now()
	}
	s, found = r.last[queue]
	return s, found
}

func (r *readSettings) policiesOf(ctx context.Context, q *management.Queue) []management.Policy {
	if q.Policy == "" && q.Operator == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, r.api.Timeout)
	defer cancel()
	all, _ := r.client.Policies(ctx) // the advice is then less exact
	return all
}

func (r *readSettings) Statistics(ctx context.Context, queue string) (readcost.Statistics, error) {
	q, err := r.queue(ctx, queue)
	if err != nil {
		return readcost.Statistics{}, err
	}
	return readcost.Statistics{Total: int(q.Messages - q.DeadLetter), Ready: int(q.Ready)}, nil
}

func (r *readSettings) queue(ctx context.Context, name string) (*management.Queue, error) {
	if err := r.recentFailure(); err != nil {
		return nil, err
	}
	asking, cancel := context.WithTimeout(ctx, r.api.Timeout)
	defer cancel()
	q := &management.Queue{VHost: r.api.VHost, Name: name}
	err := classifyTimeout(asking, r.client.Queue(asking, q))
	if !errors.Is(err, broker.ErrUnreachable) || ctx.Err() != nil {
		return q, err
	}
	if !r.api.Named {
		err = errors.New(apiNotFound)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.unreachable = err
	r.unreachableAt = time.Now()
	return nil, err
}

func (r *readSettings) recentFailure() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.unreachableAt) < unreachablePause {
		return r.unreachable
	}
	return nil
}

// QueueNames implements [optional.QueueLister].
func (r *readSettings) QueueNames(ctx context.Context) ([]string, error) {
	if err := r.recentFailure(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, r.api.Timeout)
	defer cancel()
	names, err := r.client.QueueNames(ctx)
	return names, classifyTimeout(ctx, err)
}
