package cmdutil

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/app"
)

// RemovalWarnings describes the policies that delete messages from queues. It asks the management API,
// since AMQP does not show policies. Other brokers' drivers warn by themselves.
func (r *Runtime) RemovalWarnings(ctx context.Context, f *ManagementFlags, queues []string) ([]string, error) {
	at := r.FlagOrEnv(r.BrokerURL, BrokerVariables)
	if app.VHostOf(at) == "" || r.FindRemovals == nil || len(queues) == 0 {
		return nil, nil
	}
	url, vhost, err := f.Address(r, at)
	if err != nil {
		return nil, err
	}
	wait := GuessedAPITimeout
	if r.FlagOrEnv(f.URL, ManagementVariables) != "" {
		wait = ConfiguredAPITimeout
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	found, err := r.FindRemovals(ctx, url, vhost, queues)
	return DescribeRemovals(found), err
}

// DescribeRemovals writes one sentence for each rule, because one policy may cover hundreds of queues.
func DescribeRemovals(byQueue map[string]string) (sentences []string) {
	const named = 3
	byRule := map[string][]string{}
	for _, queue := range slices.Sorted(maps.Keys(byQueue)) {
		byRule[byQueue[queue]] = append(byRule[byQueue[queue]], queue)
	}
	delete(byRule, "")
	for _, when := range slices.Sorted(maps.Keys(byRule)) {
		queues := byRule[when]
		names := strings.Join(queues[:min(len(queues), named)], ", ")
		if len(queues) > named {
			names += fmt.Sprintf(" and %d more", len(queues)-named)
		}
		sentences = append(sentences, "RabbitMQ removes messages from "+names+" "+when)
	}
	return sentences
}
