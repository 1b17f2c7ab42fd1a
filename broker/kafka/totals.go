package kafka

import (
	"context"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

// Totals counts what a group has settled and copied. It is for holdfast serve.
func (b *Broker) Totals(ctx context.Context, queue string) (totals optional.Totals, err error) {
	src, err := parseSource(queue)
	if err != nil {
		return totals, err
	}
	group, err := b.cluster.describeSource(ctx, src)
	if err != nil {
		return totals, err
	}
	own := []string{b.names.topic(src, retryTopic), b.names.topic(src, holdTopic)}
	for _, topic := range slices.Concat(group.topicNames(), own) {
		for partition := range group.commits[topic] {
			addLedger(&totals, group.ledger(topic, partition))
		}
	}
	for _, topic := range own {
		logs, err := b.logs.list(ctx, topic)
		if err != nil && !isAbsent(err) {
			return totals, err
		}
		for _, p := range logs {
			if p.kind == holdTopic || p.partition != replayPartition {
				l := group.ledger(topic, p.partition)
				totals.Copies += p.to
				totals.Aside += max(p.to-max(l.next, p.from), 0)
			}
		}
	}
	return totals, nil
}

func addLedger(totals *optional.Totals, l ledger) {
	totals.Finished += l.next - int64(len(l.open))
	for _, o := range l.open {
		if o.deliveries > 0 {
			totals.Unsettled++
		}
	}
}
