package app

import (
	"cmp"
	"context"
	"errors"
	"sync"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/management"
	"github.com/holdfast-mq/holdfast/internal/rules/policies"
)

// FindRemovals finds the queues from which RabbitMQ would delete waiting messages, as by a policy with a TTL or a
// length limit. For each of them, found has a phrase that says when. A queue that does not exist is judged as the
// quorum queue that Holdfast will declare under that name. With an error, found has what is known so far.
func FindRemovals(ctx context.Context, managementURL, vhost string, queues []string) (found map[string]string, firstErr error) {
	client, err := management.New(management.Config{URL: managementURL, VHost: vhost})
	if err != nil {
		return nil, err
	}
	listPolicies := sync.OnceValues(func() ([]management.Policy, error) { return client.Policies(ctx) })
	found = map[string]string{}
	for _, name := range queues {
		q := management.Queue{VHost: vhost, Name: name, Type: "quorum"}
		lookupErr := client.Queue(ctx, &q)
		if errors.Is(lookupErr, broker.ErrCredentials) {
			return found, lookupErr
		}
		// The queue may be missing, or too new to show its policy. So match the policies against it here.
		if len(q.Effective) == 0 { // the settings that its policies give it
			all, err := listPolicies()
			err = cmp.Or(err, policies.Apply(&q, all))
			if lookupErr != nil { // an error counts only if the queue's own lookup has failed too
				firstErr = cmp.Or(firstErr, err)
			}
		}
		// TooLowForHold is about a delivery limit that held messages would not survive.
		if when := cmp.Or(policies.Removals(&q), policies.TooLowForHold(&q)); when != "" {
			found[name] = when
		}
	}
	return found, firstErr
}
