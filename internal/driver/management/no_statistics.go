package management

import (
	"context"
	"fmt"
	"slices"
)

// An operator can turn off RabbitMQ's management statistics. The API then shows no consumers, channels or alarms, and
// queue lengths only on request. It also leaves out what policies do to most queues, so that a queue with a limit seems
// to have none. This file works out those limits from the list of policies.

// statisticsOff is the line of [Snapshot].Denied for such a broker.
const statisticsOff = "consumers, alarms, and whether messages move: RabbitMQ's management statistics are off " +
	"(management_agent.disable_metrics_collector or management.disable_stats)"

// endpointsFor returns the lists to request from a broker. Queues come without statistics if the broker has none, or
// has too many queues.
func endpointsFor(overview Overview) (lists []listEndpoint) {
	for _, endpoint := range listEndpoints {
		switch {
		case overview.StatsOff && (endpoint.path == "channels" || endpoint.path == "consumers"):
			continue
		case endpoint.path == "queues" && (overview.StatsOff || overview.Queues > largeBrokerQueues):
			endpoint = withoutStatistics(endpoint)
		}
		lists = append(lists, endpoint)
	}
	return lists
}

// completeWithoutStatistics works out the policies of the queues, and records what stays unknown.
func (s *Snapshot) completeWithoutStatistics() {
	s.Denied = append(s.Denied, statisticsOff)
	for i := range s.Queues {
		q := &s.Queues[i]
		if q.Effective != nil {
			continue
		}
		if err := q.applyNamedPolicy(s.Policies); err != nil {
			s.Denied = append(s.Denied, "the limits and dead-letter routes of some queues: "+err.Error())
		}
	}
}

// applyNamedPolicy fills in q.Effective for a queue whose policy the broker has named in q.Policy, which is empty if
// there is none. Only the operator policy has to be found by its pattern.
func (q *Queue) applyNamedPolicy(all []Policy) error {
	// Offer the named policy as the only ordinary one. Its pattern is left empty, and so matches q.
	named := Policy{VHost: q.VHost, Name: q.Policy, Definition: (&Snapshot{Policies: all}).policyDefinition(q.VHost, q.Policy)}
	if named.Name != "" && named.Definition == nil {
		return fmt.Errorf("policy %q cannot be read", q.Policy)
	}
	operatorPolicies := slices.DeleteFunc(slices.Clone(all), func(p Policy) bool { return !p.Operator })
	return q.ApplyPolicies(append(operatorPolicies, named))
}

// loadPolicies completes a queue that came without the effect of its policies. If it cannot, that is an error only on a
// broker without statistics. With statistics, only a queue that was created seconds ago lacks that effect.
func (c *Client) loadPolicies(ctx context.Context, q *Queue) error {
	all, err := c.Policies(ctx)
	if err == nil {
		if q.Policy != "" {
			err = q.applyNamedPolicy(all)
		} else { // RabbitMQ 3 leaves out even the name when it is asked for a single queue
			err = q.ApplyPolicies(all)
		}
	}
	if err == nil {
		return nil
	}
	var s Snapshot
	overviewErr := c.readOverview(ctx, &s)
	if overviewErr == nil && s.Overview.StatsOff {
		return fmt.Errorf("without statistics, RabbitMQ does not show the limits of queue %q: %w", q.Name, err)
	}
	return nil
}
