package app

import (
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/driver/management"
	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
	"github.com/holdfast-mq/holdfast/telemetry"
)

// These functions turn the doctor's facts into the structs from which package telemetry exports its metrics. That
// package calls such a snapshot a "look".

// maxResultAge is how long the last metrics are still reported while the broker does not answer. A gap in a metric
// would restart the timer of an alert that waits for five minutes.
const maxResultAge = 5 * time.Minute

// Metrics returns the metrics of the last successful poll. If the broker stops answering, they stay for maxResultAge.
func (m *BrokerMonitor) Metrics() telemetry.BrokerSnapshot {
	last := m.lastResult()
	metrics := telemetry.BrokerSnapshot{ExaminedAt: last.queuesReadableAt} // the last complete poll
	if last.facts == nil {
		return metrics
	}
	if last.err != nil && time.Since(last.facts.Now) > maxResultAge {
		return metrics
	}
	// Other brokers than RabbitMQ give a survey: their driver's status report about the queues.
	hasUsableSurvey := last.facts.Broker != nil && !last.access.noQueueReadable
	brokerAnswered := last.facts.RabbitMQ != nil || hasUsableSurvey
	metrics.Up = last.err == nil && brokerAnswered
	switch {
	case last.facts.RabbitMQ != nil:
		metrics.Queues = queueMetrics(last.facts)
		metrics.Nodes = nodeMetrics(last.facts)
		metrics.Blocked = blockedConnections(last.facts)
		metrics.Parked = m.oldestAges.ages(last.facts, time.Now())
	case last.facts.Broker != nil:
		metrics.Queues = surveyMetrics(last.facts.Broker)
	}
	metrics.Findings = countFindings(last.report)
	return metrics
}

func queueMetrics(f *doctor.Facts) []telemetry.QueueSnapshot {
	metrics := make([]telemetry.QueueSnapshot, 0, len(f.RabbitMQ.Queues))
	for i := range f.RabbitMQ.Queues {
		q := &f.RabbitMQ.Queues[i]
		if !isOrdinaryQueue(q) {
			continue
		}
		consumers := q.Consumers
		if f.RabbitMQ.Overview.StatsOff {
			consumers = -1 // unknown
		}
		// DeadLetter counts the dead letters that q keeps until their target confirms them.
		metrics = append(metrics, telemetry.QueueSnapshot{
			VHost: q.VHost, Queue: q.Name, Role: string(f.RoleOf(q)),
			Messages: q.Messages, Ready: q.Ready, Unacked: q.Unacked, Consumers: consumers, DeadLetter: q.DeadLetter,
			Finished: q.Totals.Finished(),
		})
	}
	return metrics
}

// isOrdinaryQueue is false for temporary queues, whose names are ids, and for streams, which keep consumed messages.
func isOrdinaryQueue(q *management.Queue) bool {
	return !q.Exclusive && !strings.HasPrefix(q.Name, "amq.") && q.Type != "stream"
}

func nodeMetrics(f *doctor.Facts) []telemetry.NodeSnapshot {
	if f.RabbitMQ.Overview.StatsOff {
		return nil // alarms are unknown
	}
	var metrics []telemetry.NodeSnapshot
	for _, n := range f.RabbitMQ.Nodes {
		outOfFiles := n.FilesTotal > 0 && n.FilesUsed >= n.FilesTotal
		outOfSockets := n.SocketsTotal > 0 && n.SocketsUsed >= n.SocketsTotal
		metrics = append(metrics, telemetry.NodeSnapshot{Node: n.Name, Memory: n.MemoryAlarm, Disk: n.DiskAlarm, Files: outOfFiles || outOfSockets})
	}
	return metrics
}

// blockedConnections counts the connections that a resource alarm keeps from publishing: those in the states blocked
// and blocking.
func blockedConnections(f *doctor.Facts) (n int) {
	for _, c := range f.RabbitMQ.Connections {
		if strings.HasPrefix(c.State, "block") {
			n++
		}
	}
	return n
}

// surveyMetrics describes the work queues of a broker that is not RabbitMQ. Each gets up to three entries under its
// name, with different roles: its backlog, its parked messages, and those that wait for a retry or in a hold.
func surveyMetrics(b *doctor.BrokerFacts) []telemetry.QueueSnapshot {
	var metrics []telemetry.QueueSnapshot
	for _, s := range b.Survey.Sources {
		if s.Err != nil {
			continue
		}
		metrics = append(metrics,
			telemetry.QueueSnapshot{
				Queue: s.Queue, Role: string(doctor.RoleSource), Messages: int64(s.Ready + s.Unsettled),
				Ready: int64(s.Ready), Unacked: int64(s.Unsettled), Consumers: int64(s.Consumers),
			},
			telemetry.QueueSnapshot{Queue: s.Queue, Role: string(doctor.RoleParked), Messages: int64(s.Parked), Ready: int64(s.Parked)})
		if s.Copies > 0 { // a retry or a held message waits as a copy
			metrics = append(metrics, telemetry.QueueSnapshot{Queue: s.Queue, Role: string(doctor.RoleWaiting), Messages: int64(s.Copies), Ready: int64(s.Copies)})
		}
	}
	return metrics
}

func countFindings(r doctor.Report) []telemetry.FindingCount {
	type kind struct{ id, severity string }
	counts := map[kind]int{}
	for _, f := range r.Findings {
		counts[kind{f.ID, f.Severity.String()}]++
	}
	var out []telemetry.FindingCount
	for k, n := range counts {
		out = append(out, telemetry.FindingCount{ID: k.id, Severity: k.severity, Count: n})
	}
	return out
}
