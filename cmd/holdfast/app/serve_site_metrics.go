package app

import (
	"cmp"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
	"github.com/holdfast-mq/holdfast/internal/operations/findings"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
	"github.com/holdfast-mq/holdfast/telemetry"
)

// WatchBrokers reports the metrics of each broker until stop is called. They are labelled with the broker's name only
// if there are several brokers.
func (s *Site) WatchBrokers(t *telemetry.Telemetry) (stop func()) {
	var stops []func()
	for _, b := range s.brokers {
		stops = append(stops, t.WatchBroker(func() telemetry.BrokerSnapshot {
			metrics := b.monitor.Metrics()
			b.reportUnseenQueues(&metrics)
			alarms := s.Server.Alarms()
			b.addAlarms(&metrics, alarms)
			b.dropFindingsThatAlarmsCover(&metrics, alarms)
			if len(s.brokers) > 1 {
				metrics.Broker = b.Name
			}
			return metrics
		}))
	}
	return func() {
		for _, stop := range stops {
			stop()
		}
	}
}

// reportUnseenQueues keeps the metrics from looking healthy while serve cannot see its queues. The monitor cannot
// notice that, because it asks only about the work queues that serve has found.
func (b *siteBroker) reportUnseenQueues(metrics *telemetry.BrokerSnapshot) {
	// With no queue to ask about, the monitor would miss that the broker is down.
	if len(metrics.Queues) == 0 && b.watch.unreachable.Load() {
		metrics.Up = false
	}
	// The time of the last complete poll stands still while a failure queue cannot be counted.
	for _, since := range b.finder.current().uncountedSince {
		if since.Before(metrics.ExaminedAt) {
			metrics.ExaminedAt = since
		}
	}
}

// alarmStates gives the label "state" for those kinds of incident whose name differs from it.
var alarmStates = map[string]string{incident.Stalled: string(queuestate.NoConsumer), incident.Untaken: "dead_letters"}

// addAlarms exports serve's own verdict on each queue that it watches. alarms has the kind of each such queue's
// incident, or "" for none.
//
// Prometheus's alert rules follow that verdict. They judge a queue by its numbers only if it has no entry. So a queue
// that the configuration leaves out gets an entry without a state, which keeps those rules quiet.
func (b *siteBroker) addAlarms(metrics *telemetry.BrokerSnapshot, alarms map[incident.Source]string) {
	vhost := VHostOf(b.Config.URL)
	workQueueRoles := map[string]string{}
	for _, q := range metrics.Queues {
		_, watched := alarms[incident.Source{Broker: b.Name, Queue: q.Queue}]
		isWorkQueue := q.Role == string(doctor.RoleSource) || q.Role == string(doctor.RoleFetched) // subscribed to, or polled
		if q.VHost != vhost || !isWorkQueue {
			continue
		}
		workQueueRoles[q.Queue] = q.Role
		if !watched && b.isExcludedFromWatch(q.Queue) {
			metrics.Alarms = append(metrics.Alarms, telemetry.AlarmSnapshot{VHost: vhost, Queue: q.Queue, Role: q.Role})
		}
	}
	for source, kind := range alarms {
		if source.Broker == b.Name {
			role := cmp.Or(workQueueRoles[source.Queue], string(doctor.RoleSource))
			metrics.Alarms = append(metrics.Alarms, telemetry.AlarmSnapshot{VHost: vhost, Queue: source.Queue, Role: role, State: cmp.Or(alarmStates[kind], kind)})
		}
	}
}

// dropFindingsThatAlarmsCover removes the doctor's findings that a queue's state shows too, such as a missing consumer.
// It does so for the queues that serve watches, and for those that the configuration leaves out. The alert rule
// HoldfastFindings goes by this metric alone, so it could otherwise fire whatever serve's verdict on the queue is.
func (b *siteBroker) dropFindingsThatAlarmsCover(metrics *telemetry.BrokerSnapshot, alarms map[incident.Source]string) {
	if len(metrics.Findings) == 0 {
		return
	}
	vhost := VHostOf(b.Config.URL)
	report := b.monitor.lastResult().report
	report.Findings = slices.DeleteFunc(slices.Clone(report.Findings), func(f doctor.Finding) bool {
		queue := findings.QueueOf(f, vhost)
		_, watched := alarms[incident.Source{Broker: b.Name, Queue: queue}]
		if !findings.IsOfState(f) || queue == "" {
			return false
		}
		return watched || b.isExcludedFromWatch(queue)
	})
	metrics.Findings = countFindings(report)
}

// Metrics says what fails in the site, and how many failed messages it leaves on its brokers. fileRefused says that a
// changed configuration file could not be used, which only the caller knows.
func (s *Site) Metrics(fileRefused bool) telemetry.ServerSnapshot {
	metrics := telemetry.ServerSnapshot{Up: s.storeWorks(), ConfigRefused: fileRefused, Untaken: map[telemetry.BrokerQueue]int64{}}
	for _, t := range s.Troubles() {
		failing := telemetry.BrokerQueue{Broker: t.Broker, Queue: t.Queue}
		if t.Broker != "" && !slices.Contains(metrics.Failing, failing) {
			metrics.Failing = append(metrics.Failing, failing)
		}
	}
	for _, b := range s.brokers {
		for _, q := range b.finder.current().untaken {
			metrics.Untaken[telemetry.BrokerQueue{Broker: b.Name, Queue: q.Queue}] = q.Messages
		}
	}
	return metrics
}
