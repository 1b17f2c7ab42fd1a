package doctor

import (
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/driver/management"
	"github.com/holdfast-mq/holdfast/topology"
)

// findUnroutable finds users who publish messages that reach no queue, from the count of dropped messages that RabbitMQ
// keeps for each channel. Many events have no subscriber, on purpose or for now. So it warns only if a publisher names
// a missing queue through the default exchange, and otherwise reports at Info.
func findUnroutable(f *Facts) (found []Finding) {
	if !f.canCompare() {
		return nil
	}
	type publisher struct{ vhost, user string }
	dropped := map[publisher]int64{}
	exampleChannel := map[publisher]string{} // for the evidence
	for i := range f.RabbitMQ.Channels {
		now, before := f.traffic().channelInBoth(f.RabbitMQ.Channels[i].Name)
		if before == nil || now.Dropped == before.Dropped {
			continue
		}
		p := publisher{now.VHost, now.User}
		dropped[p] += now.Dropped - before.Dropped
		exampleChannel[p] = now.Name
	}
	for p, n := range dropped {
		v := f.vhost(p.vhost)
		if v == nil || n < minSignificantCount {
			continue
		}
		severity, evidence, exchanges := f.unroutableEvidence(v)
		found = append(found, Finding{
			Severity: severity, Subject: v.subject("user", p.user), Affects: v.possibleAddressees(exchanges),
			Summary:  fmt.Sprintf("it publishes messages that no queue receives: %d in %v", n, roundSeconds(f.traffic().interval())),
			Evidence: append(evidence, f.traffic().describeClient(exampleChannel[p])),
			Notice:   "these messages are never processed, and the publisher gets no error",
			Remedy:   []string{"Compare the routing keys of the publisher with the bindings: rabbitmqctl list_bindings -p " + textfmt.ShellWord(v.name)},
			Limits:   "an event that has no subscriber on purpose looks the same",
		})
	}
	return found
}

// unroutableEvidence returns the exchanges that took more messages than they routed between the snapshots, with lines
// of evidence about them, and the severity that they deserve.
func (f *Facts) unroutableEvidence(v *vhost) (severity Severity, evidence, exchanges []string) {
	before := map[string]management.Exchange{}
	for _, e := range f.Before.Exchanges {
		if e.VHost == v.name {
			before[e.Name] = e
		}
	}
	severity = Info
	for _, e := range f.RabbitMQ.Exchanges {
		was, known := before[e.Name]
		published, routed := e.In-was.In, e.Out-was.Out
		if e.VHost != v.name || !known || published-routed < minSignificantCount {
			continue
		}
		exchanges = append(exchanges, e.Name)
		stoppedRouting := routed == 0 && was.Out > 0
		switch {
		case e.Name == "" && v.hasReplyQueues():
			evidence = append(evidence, "published to the default exchange, with the name of a queue that does not exist: perhaps replies to clients that have gone")
		case e.Name == "":
			severity = Warning
			evidence = append(evidence, "published to the default exchange, with the name of a queue that does not exist")
		case stoppedRouting && !v.leadsToQueue(e.Name): // no warning: its last subscriber may have left on purpose
			evidence = append(evidence, fmt.Sprintf("exchange %q has no binding any more", e.Name))
		default:
			evidence = append(evidence, fmt.Sprintf("published to exchange %q", e.Name))
		}
	}
	return severity, truncateList(evidence), exchanges
}

// possibleAddressees returns the queues for which the unroutable messages of these exchanges may have been meant.
// RabbitMQ does not say. The queues that are bound to one of them may have the wrong key. A queue that stays
// empty may lack its binding, or the publisher may have misspelt its name.
func (v *vhost) possibleAddressees(exchanges []string) []Head {
	var names []string
	for i := range v.queues {
		q := &v.queues[i]
		before := v.before[q.Name]
		staysEmpty := q.Messages == 0 && (before == nil || before.Totals.Published == q.Totals.Published)
		bindings := v.explicitBindings(q.Name)
		isBoundThere := slices.ContainsFunc(bindings, func(b *topology.Binding) bool { return slices.Contains(exchanges, b.Source) })
		mayLackBinding := staysEmpty && len(bindings) == 0
		if isBoundThere || mayLackBinding {
			names = append(names, q.Name)
		}
	}
	return v.queueIDs(names)
}

// hasReplyQueues reports whether clients have queues of their own, for replies.
func (v *vhost) hasReplyQueues() bool {
	return slices.ContainsFunc(v.queues, func(q management.Queue) bool {
		belongsToOneClient := q.Exclusive && !v.isHoldfastQueue(q.Name)
		return belongsToOneClient || v.roles[q.Name] == RoleReply
	})
}
