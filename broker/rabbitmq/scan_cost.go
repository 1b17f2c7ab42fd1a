package rabbitmq

// AMQP cannot read a message without delivering it, and a quorum queue drops a message after too many deliveries. So a
// scan can do harm. This file collects the facts from which package readcost decides how much, keeps a scan from losing
// messages at that limit, and puts back those that it has lost all the same.

import (
	"context"
	"fmt"

	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/topology"
)

const noManagementAPI = "policies show only in the management API, which was not asked"

// readFacts returns the facts that AMQP shows, which leave out policies. A queue of unknown type counts as a quorum
// queue.
func (s serverVersion) readFacts(info queueInfo) readcost.Facts {
	if info.queueType == queueClassic {
		// A client can have its messages without counting as a consumer.
		return readcost.Facts{Counting: readcost.NeverCounts, HidesReaders: true}
	}
	f := readcost.Facts{Counting: readcost.AlwaysCounts, Unknown: noManagementAPI, Effect: s.browseWarning()}
	f.HidesReaders = info.queueType == queueUnknown
	if s.nackIsFree() {
		f.Counting = readcost.CountsIfCut // only a scan that loses its channel counts
	}
	if info.deliveryLimit > 0 {
		f.Limit = optional.Counted(int64(info.deliveryLimit - 1)) // how often a message may be given back
	}
	if s.hasDefaultDeliveryLimit() {
		f.Cure = `put "delivery-limit": -1 into the queue's policy, and give Holdfast the management API`
	}
	return f
}

// browseWarning explains that browsing counts as a delivery. It applies to quorum queues, and to
// queues whose type we may not ask for.
func (s serverVersion) browseWarning() string {
	const prefix = "before RabbitMQ 4.3 a quorum queue counts browsing as a delivery: "
	switch {
	case s.nackIsFree():
		return ""
	case s.hasDefaultDeliveryLimit():
		return prefix + "a message browsed more often than the queue's delivery limit (20 unless it sets another) is dropped or dead-lettered"
	}
	return prefix + "if the queue has a delivery limit, a message browsed more often than that is dropped or dead-lettered"
}

func (s serverVersion) defaultLimit() (limit optional.Count) {
	if s.hasDefaultDeliveryLimit() {
		limit = optional.Counted(defaultDeliveryLimit)
	}
	return limit
}

// infoForScan returns a queue's type and arguments. It asks the management API for the type if AMQP does not show it.
func (b *Broker) infoForScan(ctx context.Context, c *conn, queue string) (queueInfo, error) {
	info, err := b.queueInfos.getForScan(ctx, c, queue)
	if b.api != nil && err == nil && info.queueType == queueUnknown {
		if settings, apiErr := b.api.settings(ctx, queue, c.server.defaultLimit()); apiErr == nil {
			info.queueType = parseQueueType(settings.Type)
			info.onlyType = true
		}
	}
	return info, err
}

// readFacts returns a queue's facts, with its policies if the management API shows them.
func (b *Broker) readFacts(ctx context.Context, c *conn, queue string) readcost.Facts {
	info, _ := b.infoForScan(ctx, c, queue) // an unknown type is the worst case
	f := c.server.readFacts(info)
	if b.api != nil && info.queueType != queueClassic {
		settings, err := b.api.settings(ctx, queue, c.server.defaultLimit())
		if err == nil {
			f = c.server.effectiveFacts(settings)
		} else {
			f.Unknown = err.Error()
		}
	}
	// At its limit, one of Holdfast's delay queues (a rung) only sends a retry back early.
	f.Forwards = c.server.nackIsFree() && namesOf(b.conf.Namespace).Place(queue) == topology.PlaceRung
	return f
}

// effectiveFacts returns the facts of a quorum queue whose settings the management API has shown.
func (s serverVersion) effectiveFacts(settings queueSettings) readcost.Facts {
	f := s.readFacts(queueInfo{queueType: queueQuorum})
	f.Unknown = ""
	f.Limit = settings.Limit
	f.Delays = settings.Delays
	f.Cure = settings.Cure
	if f.Counting == readcost.AlwaysCounts && f.Limit.Known() {
		f.Effect = fmt.Sprintf("each read counts towards its delivery limit of %d, beyond which RabbitMQ drops or dead-letters a message", f.Limit.Or(0))
	}
	return f
}

// readSource implements [readcost.Source] and [readcost.StatisticsSource].
type readSource struct {
	broker *Broker
	conn   *conn
	queue  string
}

func (s readSource) Facts(ctx context.Context) readcost.Facts {
	return s.broker.readFacts(ctx, s.conn, s.queue)
}

func (s readSource) Statistics(ctx context.Context) (counts readcost.Statistics, known bool) {
	if s.broker.api == nil {
		return counts, false
	}
	counts, err := s.broker.api.statistics(ctx, s.queue)
	return counts, err == nil
}
