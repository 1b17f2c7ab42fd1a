package doctor

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/driver/management"
)

// nodeChecks inspect the nodes of a RabbitMQ, and the connections of its clients.
var nodeChecks = []Check{
	{ID: "HF031", Title: "delayed messages that are stored on only one node", Needs: SourceRabbitMQ, Runbook: brokerRunbook, Find: findDelayedOnOneNode},
	{ID: "HF034", Title: "queue that is down or has lost its majority", Needs: SourceRabbitMQ, Runbook: brokerRunbook, Find: findDownQueues},
	{ID: "HF035", Title: "quorum queue with one member in a cluster of several nodes", Needs: SourceRabbitMQ, Runbook: brokerRunbook, Find: findSingleMemberQueues},
	{ID: "HF040", Title: "memory, disk or file-descriptor alarm", Needs: SourceRabbitMQ, Runbook: confirmRunbook, Find: findAlarms},
	{ID: "HF041", Title: "memory, disk or file descriptors near their alarm", Needs: SourceRabbitMQ, Runbook: confirmRunbook, Find: findNearAlarms},
	{ID: "HF042", Title: "connection that RabbitMQ blocks without a visible alarm", Needs: SourceRabbitMQ, Runbook: confirmRunbook, Find: findBlockedConnections},
	{ID: "HF043", Title: "one connection for consuming and publishing", Needs: SourceRabbitMQ, Runbook: confirmRunbook, Find: findSharedConnections},
	{ID: "HF044", Title: "node that is down or cut off from others", Needs: SourceRabbitMQ, Runbook: brokerRunbook, Find: findCutOffNodes},
	{ID: "HF046", Title: "broker's clock that differs from this machine's", Needs: SourceRabbitMQ, Runbook: orderRunbook, Find: findBrokerClockSkew},
	{ID: "HF048", Title: "clients that connect again and again", Needs: SourceRabbitMQ, Runbook: crashRunbook, Find: findConnectionChurn},
}

// findDelayedOnOneNode finds exchanges of the delayed-message plugin, which does not replicate the messages that it
// delays.
func findDelayedOnOneNode(f *Facts) (found []Finding) {
	for _, e := range f.RabbitMQ.Exchanges {
		if e.Type != "x-delayed-message" {
			continue
		}
		found = append(found, Finding{
			Severity: Warning, Subject: f.vhost(e.VHost).subject("exchange", e.Name),
			Summary:  "only one node has the messages that this exchange delays, and loses them with its disk",
			Evidence: []string{"type x-delayed-message, of the delayed-message plugin"},
			Notice:   "delayed messages are gone after a node was lost, or late after a restart",
			Remedy:   []string{"Use quorum queues with x-message-ttl and a dead-letter exchange instead of " + textfmt.ShellQuote(e.Name) + "."},
		})
	}
	return found
}

// findDownQueues finds queues that are down. It skips a queue with a member on a stopped node, which [findCutOffNodes]
// names in its finding about that node.
func findDownQueues(f *Facts) (found []Finding) {
	for _, v := range f.vhosts() {
		for i := range v.queues {
			q := &v.queues[i]
			if !isDown(q) || f.downNodeOf(q) != nil {
				continue
			}
			found = append(found, Finding{
				Severity: Error, Subject: v.subject("queue", q.Name),
				Summary:  "it neither accepts nor delivers messages: its nodes are down",
				Evidence: []string{fmt.Sprintf("state %q; %d of %d members online", q.State, len(q.Online), len(q.Members))},
				Notice:   "publishing to it waits or fails, and none of its messages are processed",
				Remedy:   []string{"Start the missing nodes:", "rabbitmqctl cluster_status"},
			})
		}
	}
	return found
}

// isDown reports whether a queue neither accepts nor delivers messages.
func isDown(q *management.Queue) bool {
	members := len(q.Members)
	lostMajority := members > 0 && len(q.Online) <= members/2
	return lostMajority || slices.Contains([]string{"down", "crashed", "stopped"}, q.State)
}

// downNodeOf returns a stopped node on which q has its leader or a member, or nil.
func (f *Facts) downNodeOf(q *management.Queue) *management.Node {
	for i := range f.RabbitMQ.Nodes {
		n := &f.RabbitMQ.Nodes[i]
		if !n.Running && (q.Node == n.Name || slices.Contains(q.Members, n.Name)) {
			return n
		}
	}
	return nil
}

// downQueueSubjects returns the [Finding].Subject of each queue that is down. See [Check].Flow.
func (f *Facts) downQueueSubjects() map[string]bool {
	all := map[string]bool{}
	for _, v := range f.vhosts() {
		for i := range v.queues {
			if isDown(&v.queues[i]) {
				all[v.subject("queue", v.queues[i].Name)] = true
			}
		}
	}
	return all
}

// findSingleMemberQueues finds quorum queues that are not replicated, although the cluster has several nodes.
func findSingleMemberQueues(f *Facts) (found []Finding) {
	if len(f.RabbitMQ.Nodes) < 2 {
		return nil
	}
	for _, v := range f.vhosts() {
		for _, q := range v.queues {
			if q.Type != "quorum" || len(q.Members) != 1 {
				continue
			}
			found = append(found, Finding{
				Severity: Warning, Subject: v.subject("queue", q.Name),
				Summary:  fmt.Sprintf("only one of %d nodes has this queue: it stops whenever that node does", len(f.RabbitMQ.Nodes)),
				Evidence: []string{"members: " + quoteList(q.Members)},
				Notice:   "its messages wait whenever that node is restarted",
				Remedy:   []string{"Add members. Run this with each of the other nodes as NODE:", "rabbitmq-queues grow NODE all --queue-pattern " + textfmt.ShellWord("^"+regexp.QuoteMeta(q.Name)+"$")},
			})
		}
	}
	return found
}

// churnThreshold is how many new connections a second are worth a remark.
const churnThreshold = 3

// findConnectionChurn reports that clients keep opening new connections.
func findConnectionChurn(f *Facts) []Finding {
	if !f.canCompare() {
		return nil
	}
	// Overview.Connections is a running total of the connections that were opened, and not the number that are open.
	opened := f.RabbitMQ.Overview.Connections - f.Before.Overview.Connections
	if float64(opened) < churnThreshold*f.traffic().interval().Seconds() {
		return nil
	}
	newByUser := map[string]int64{}
	for _, c := range f.RabbitMQ.Connections {
		if c.Since.After(f.Before.TakenAt) {
			newByUser[fmt.Sprintf("user %q in virtual host %q", c.User, c.VHost)]++
		}
	}
	evidence := []string{fmt.Sprintf("%s are open now", count(int64(len(f.RabbitMQ.Connections)), "connection"))}
	for who, n := range newByUser {
		evidence = append(evidence, fmt.Sprintf("%s: %d new", who, n))
	}
	slices.Sort(evidence)
	return []Finding{{
		Severity: Info, Subject: "connections of the broker",
		Summary:  fmt.Sprintf("clients opened %d connections in %v, and closed most of them again", opened, roundSeconds(f.traffic().interval())),
		Evidence: truncateList(evidence),
		Notice:   "everything is slower than it need be; a client that cannot stay connected may do nothing at all",
		Remedy:   []string{"Let each client keep one connection open. If one fails to start again and again, its log says why."},
		Limits:   "programs that exit after each request, as in PHP, cannot avoid this",
	}}
}

// findCutOffNodes finds nodes that have stopped, or that a network partition separates from others.
func findCutOffNodes(f *Facts) (found []Finding) {
	for _, n := range f.RabbitMQ.Nodes {
		var evidence []string
		if !n.Running {
			evidence = append(evidence, "it does not run")
			if queues := f.queuesDownWith(n.Name); len(queues) > 0 {
				evidence = append(evidence, "without it these stand still: "+strings.Join(truncateList(queues), ", "))
			}
		}
		if len(n.Partitions) > 0 {
			evidence = append(evidence, "it does not see "+quoteList(n.Partitions))
		}
		if len(evidence) == 0 {
			continue
		}
		found = append(found, Finding{
			Severity: Error, Subject: fmt.Sprintf("node %q", n.Name), Summary: "this node is cut off from its cluster",
			Affects:  f.queuesOn(n.Name),
			Evidence: evidence,
			Notice:   "queues that have lost their majority stop; classic queues on it are unavailable",
			Remedy:   []string{"Start the node, or repair the network and restart the smaller part:", "rabbitmqctl cluster_status"},
		})
	}
	return found
}

// queuesOn returns the queues that have their leader or a member on a node.
func (f *Facts) queuesOn(node string) (queues []Head) {
	for i := range f.RabbitMQ.Queues {
		if q := &f.RabbitMQ.Queues[i]; q.Node == node || slices.Contains(q.Members, node) {
			queues = append(queues, Head{q.VHost, q.Name})
		}
	}
	return queues
}

// queuesDownWith returns the subjects of the queues that are down because node has stopped. A queue with several
// stopped nodes counts for the first of them.
func (f *Facts) queuesDownWith(node string) (subjects []string) {
	for _, v := range f.vhosts() {
		for i := range v.queues {
			if q := &v.queues[i]; isDown(q) {
				if n := f.downNodeOf(q); n != nil && n.Name == node {
					subjects = append(subjects, v.subject("queue", q.Name))
				}
			}
		}
	}
	return subjects
}

// findBrokerClockSkew reports that the broker's clock differs from this machine's. It allows half a round trip more
// than the limit, because we do not know when during the call the broker read its clock.
func findBrokerClockSkew(f *Facts) []Finding {
	skew, known := f.brokerSkew()
	if !known || skew.Abs() <= f.Limits.WithDefaults().ClockSkew+f.RabbitMQ.RoundTrip/2 {
		return nil
	}
	return []Finding{{
		Severity: Warning, Subject: "the broker's clock",
		Summary:  fmt.Sprintf("it is %v %s", skew.Abs().Round(time.Second), aheadOrBehind(skew)),
		Evidence: []string{fmt.Sprintf("the management API says that it is %s, but here it is %s", f.RabbitMQ.ServerTime.Format(time.RFC3339), f.RabbitMQ.AskedAt.UTC().Format(time.RFC3339))},
		Notice:   "ages of messages are wrong, and code that compares timestamps mistakes new events for old ones",
		Remedy:   []string{"Synchronise the wrong clock with a time server. This shows whether this machine's is right:", "chronyc tracking"},
		Limits:   "the API reports whole seconds, and the doctor cannot tell which clock is wrong",
	}}
}

// brokerSkew returns how far the broker's clock is ahead of this machine's, and whether that is known. The broker's
// time comes from an HTTP Date header, which drops the fraction of a second, so half a second is added.
func (f *Facts) brokerSkew() (skew time.Duration, known bool) {
	if f.RabbitMQ == nil || f.RabbitMQ.ServerTime.IsZero() {
		return 0, false
	}
	return f.RabbitMQ.ServerTime.Add(time.Second / 2).Sub(f.RabbitMQ.AskedAt), true
}
