package doctor

import (
	"time"

	"github.com/holdfast-mq/holdfast/topology"
)

// consumerChecks find RabbitMQ queues whose messages do not reach a consumer, or are not finished by it. Most come from
// checks_flow.go.
var consumerChecks = []Check{
	{ID: "HF020", Title: "messages that nobody consumes", Needs: SourceRabbitMQ, Flow: true, Runbook: crashRunbook, Find: findJudged("HF020")},
	{ID: "HF022", Title: "consumers that are stuck", Needs: SourceRabbitMQ, Flow: true, Runbook: crashRunbook, Find: findJudged("HF022")},
	{ID: "HF033", Title: "consumer without acknowledgements, which loses messages when it stops", Needs: SourceRabbitMQ, Runbook: crashRunbook, Find: findAutoAck},
	{ID: "HF037", Title: "consumers that finish no message", Needs: SourceRabbitMQ, Flow: true, Runbook: crashRunbook, Find: findJudged("HF037")},
	{ID: "HF038", Title: "messages that consumers put back again and again", Needs: SourceRabbitMQ, Flow: true, Runbook: poisonRunbook, Find: findLoops},
	{ID: "HF039", Title: "one consumer that is stuck among others that work", Needs: SourceRabbitMQ, Flow: true, Runbook: crashRunbook, Find: findOneStuck},
	{ID: "HF045", Title: "backlog that grows", Needs: SourceRabbitMQ, Flow: true, Runbook: crashRunbook, Find: findJudged("HF045")},
	{ID: "HF047", Title: "queue that is full", Needs: SourceRabbitMQ, Flow: true, Runbook: deadLetterRunbook, Find: findFull},
	{ID: "HF049", Title: "unacknowledged messages that no client has, in a cluster before RabbitMQ 4.3", Needs: SourceRabbitMQ, Flow: true, Runbook: brokerRunbook, Find: findStuckDeliveries},
	{ID: "HF073", Title: "published messages that reach no queue", Needs: SourceRabbitMQ, Runbook: bindingRunbook, Find: findUnroutable},
}

// findAutoAck finds durable queues that somebody consumes without acknowledgements.
func findAutoAck(f *Facts) (found []Finding) {
	const shortTTL = 10 * time.Minute
	reported := map[Head]bool{}
	for _, c := range f.RabbitMQ.Consumers {
		v := f.vhost(c.VHost)
		if v == nil || c.Ack || reported[Head{c.VHost, c.Queue}] {
			continue
		}
		q := v.byName[c.Queue]
		if q == nil || isTemporary(q) {
			continue
		}
		reported[Head{c.VHost, c.Queue}] = true
		severity := Warning
		ttl, hasTTL := v.index.Queue(c.Queue).Number(topology.ArgMessageTTL)
		isShortLived := hasTTL && ttl <= shortTTL.Milliseconds()
		if isShortLived && !v.hasDeadLetterExchange(c.Queue) {
			severity = Info // the queue soon deletes these messages anyway, so auto-ack is probably deliberate
		}
		found = append(found, Finding{
			Severity: severity, Subject: v.subject("queue", c.Queue),
			Summary:  "a consumer uses auto-ack, so it loses the messages that it holds whenever it stops",
			Evidence: evidenceWithOwner(f, c.VHost, c.Queue, f.traffic().describeClient(c.Channel)),
			Notice:   "a few messages vanish at each restart or crash of that consumer",
			Remedy:   []string{"Consume with manual acknowledgements (auto_ack=false), unless losing messages is fine."},
		})
	}
	return found
}
