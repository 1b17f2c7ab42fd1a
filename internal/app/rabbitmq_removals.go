package app

import (
	"cmp"
	"context"
	"errors"
	"sync"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/doctor/management"
	"github.com/holdfast-mq/holdfast/internal/rules/policies"
)

// FindRemovals says, by queue, when RabbitMQ removes messages that wait there. It takes a missing queue for one that
// Holdfast will declare. After an error, it returns what it has found out.
func FindRemovals(ctx context.Context, managementURL, vhost string, queues []string) (found map[string]string, unknown error) {
	client, err := management.New(management.Config{URL: managementURL, VHost: vhost})
	if err != nil {
		return nil, err
	}
	list := sync.OnceValues(func() ([]management.Policy, error) { return client.Policies(ctx) })
	found = map[string]string{}
	for _, name := range queues {
		q := management.Queue{VHost: vhost, Name: name, Type: "quorum"}
		missing := client.Queue(ctx, &q)
		if errors.Is(missing, broker.ErrCredentials) {
			return found, missing
		}
		if len(q.Effective) == 0 { // a new queue shows its policy only with its first statistics
			all, err := list()
			err = cmp.Or(err, policies.Apply(&q, all))
			if missing != nil {
				unknown = cmp.Or(unknown, err)
			}
		}
		if when := cmp.Or(policies.Removals(&q), policies.TooLowForHold(&q)); when != "" {
			found[name] = when
		}
	}
	return found, unknown
}
