package rabbitmq

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/doctor/management"
	"github.com/holdfast-mq/holdfast/internal/connection/address"
	"github.com/holdfast-mq/holdfast/internal/driver/managementurl"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/rules/policies"
)

const (
	// settingsLifetime lets a check and its scan share one answer.
	settingsLifetime = 2 * time.Second

	// unreachablePause spares a command one timeout for each question.
	unreachablePause = 30 * time.Second

	// The command guesses the API's URL, and a firewall may let nothing answer there.
	guessedAPITimeout = 3 * time.Second
	namedAPITimeout   = 10 * time.Second
)

// queueSettings are what only the management API shows of a queue. The fields work as in [readcost.Facts].
type queueSettings struct {
	Type   string
	Limit  optional.Count
	Delays bool
	Cure   string
}

// managementAPI looks up what a read costs. It may be used concurrently.
type managementAPI struct {
	client  *management.Client
	vhost   string
	guessed bool
	timeout time.Duration

	mu            sync.Mutex
	last          map[string]queueSettings
	lastSince     time.Time
	unreachable   error
	unreachableAt time.Time
}

// newManagementAPI returns nil if conf names none.
func newManagementAPI(conf Config, vhost string) (*managementAPI, error) {
	if conf.Management == "" {
		return nil, nil
	}
	url, err := managementurl.Complete(conf.Management, conf.URL)
	if err != nil {
		return nil, err
	}
	login := conf.Credentials
	if given, err := address.ParseList(conf.Management); err == nil && given[0].User != nil {
		login = nil
	}
	client, err := management.New(management.Config{URL: url, VHost: vhost, Credentials: login})
	if err != nil {
		return nil, err
	}
	guess, _ := managementurl.Complete("", conf.URL)
	api := &managementAPI{client: client, vhost: vhost, guessed: conf.Management == guess, timeout: namedAPITimeout}
	if api.guessed {
		api.timeout = guessedAPITimeout
	}
	return api, nil
}

// settings needs the limit of a quorum queue that sets none, which depends on the broker's version.
func (r *managementAPI) settings(ctx context.Context, queue string, defaultLimit optional.Count) (queueSettings, error) {
	if s, found := r.recent(queue); found {
		return s, nil
	}
	q, err := r.queue(ctx, queue)
	if err != nil {
		return queueSettings{}, err
	}
	if q.Type == "quorum" && q.Effective == nil {
		return queueSettings{}, errors.New("the management API does not show its policies yet")
	}
	s := queueSettings{Type: q.Type, Limit: policies.DeliveryLimit(q, defaultLimit), Delays: policies.DelaysReturns(q)}
	if s.Limit.Known() {
		s.Cure = policies.LiftDeliveryLimit(q, r.policiesOf(ctx, q), defaultLimit)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.last[queue] = s
	return s, nil
}

func (r *managementAPI) recent(queue string) (s queueSettings, found bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.lastSince) > settingsLifetime {
		r.last = map[string]queueSettings{}
		r.lastSince = time.Now()
	}
	s, found = r.last[queue]
	return s, found
}

func (r *managementAPI) policiesOf(ctx context.Context, q *management.Queue) []management.Policy {
	if q.Policy == "" && q.Operator == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, r.timeout)
	defer cancel()
	all, _ := r.client.Policies(ctx) // the advice is then less exact
	return all
}

func (r *managementAPI) statistics(ctx context.Context, queue string) (readcost.Statistics, error) {
	q, err := r.queue(ctx, queue)
	if err != nil {
		return readcost.Statistics{}, err
	}
	return readcost.Statistics{Total: int(q.Messages - q.DeadLetter), Ready: int(q.Ready)}, nil
}

func (r *managementAPI) queue(ctx context.Context, name string) (*management.Queue, error) {
	if err := r.recentFailure(); err != nil {
		return nil, err
	}
	asking, cancel := context.WithTimeout(ctx, r.timeout)
	defer cancel()
	q := &management.Queue{VHost: r.vhost, Name: name}
	err := timeoutAsUnreachable(asking, r.client.Queue(asking, q))
	if !errors.Is(err, broker.ErrUnreachable) || ctx.Err() != nil {
		return q, err
	}
	if r.guessed {
		err = errors.New(managementurl.NotFound)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.unreachable = err
	r.unreachableAt = time.Now()
	return nil, err
}

func (r *managementAPI) recentFailure() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.unreachableAt) < unreachablePause {
		return r.unreachable
	}
	return nil
}

func (r *managementAPI) queueNames(ctx context.Context) ([]string, error) {
	if err := r.recentFailure(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, r.timeout)
	defer cancel()
	names, err := r.client.QueueNames(ctx)
	return names, timeoutAsUnreachable(ctx, err)
}

func timeoutAsUnreachable(ctx context.Context, err error) error {
	if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) && !errors.Is(err, broker.ErrUnreachable) {
		return fmt.Errorf("%w: no answer in time: %w", broker.ErrUnreachable, context.DeadlineExceeded)
	}
	return err
}
