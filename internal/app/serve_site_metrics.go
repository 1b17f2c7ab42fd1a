package app

import (
	"cmp"
	"slices"

	"github.com/holdfast-mq/holdfast/doctor"
	"github.com/holdfast-mq/holdfast/internal/incident"
	"github.com/holdfast-mq/holdfast/internal/operations/findings"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
	"github.com/holdfast-mq/holdfast/telemetry"
)

// WatchBrokers reports the metrics of each broker until stop is called. They have its name only if there are several.
func (s *Site) WatchBrokers(t *telemetry.Telemetry) (stop func()) {
	var stops []func()
	for _, b := range s.brokers {
		stops = append(stops, t.WatchBroker(func() telemetry.BrokerLook {
			look := b.monitor.Metrics()
			b.addBlindSpots(&look)
			b.addAlarms(&look, s.Server.Alarms())
			if len(s.brokers) > 1 {
				look.Broker = b.Name
			}
			return look
		}))
	}
	return func() {
		for _, stop := range stops {
			stop()
		}
	}
}

// addBlindSpots is for what the monitor cannot know, since it asks only about the source queues that serve has found.
func (b *siteBroker) addBlindSpots(look *telemetry.BrokerLook) {
	if len(look.Queues) == 0 && b.watch.unreachable.Load() {
		look.Up = false
	}
	for _, since := range b.finder.current().uncountedSince {
		if since.Before(look.ExaminedAt) {
			look.ExaminedAt = since
		}
	}
}

// alarmStates are the labels of the kinds that are not called like their state.
var alarmStates = map[string]string{incident.Stalled: string(queuestate.NoConsumer), incident.Untaken: "dead_letters"}

// addAlarms gives Prometheus serve's judgement of the queues, in place of the doctor's. It also has an entry for a queue
// that the file leaves out, so that no rule judges that one by itself.
func (b *siteBroker) addAlarms(look *telemetry.BrokerLook, alarms map[incident.Source]string) {
	vhost := VHostOf(b.Config.URL)
	roles := map[string]string{}
	for _, q := range look.Queues {
		_, watched := alarms[incident.Source{Broker: b.Name, Queue: q.Queue}]
		if q.VHost != vhost || q.Role != string(doctor.RoleSource) && q.Role != string(doctor.RoleFetched) {
			continue
		}
		roles[q.Queue] = q.Role
		if !watched && b.leavesOut(q.Queue) {
			look.Alarms = append(look.Alarms, telemetry.AlarmLook{VHost: vhost, Queue: q.Queue, Role: q.Role})
		}
	}
	for in, kind := range alarms {
		if in.Broker == b.Name {
			role := cmp.Or(roles[in.Queue], string(doctor.RoleSource))
			look.Alarms = append(look.Alarms, telemetry.AlarmLook{VHost: vhost, Queue: in.Queue, Role: role, State: cmp.Or(alarmStates[kind], kind)})
		}
	}
	if len(look.Findings) == 0 {
		return
	}
	report := b.monitor.lastResult().report
	report.Findings = slices.DeleteFunc(slices.Clone(report.Findings), func(f doctor.Finding) bool {
		queue := findings.QueueOf(f, vhost)
		_, watched := alarms[incident.Source{Broker: b.Name, Queue: queue}]
		return findings.IsOfState(f) && queue != "" && (watched || b.leavesOut(queue))
	})
	look.Findings = countFindings(report)
}

// Metrics says what fails in the site, and what it leaves on its brokers. Only the caller knows of a refused file.
func (s *Site) Metrics(fileRefused bool) telemetry.ServerLook {
	look := telemetry.ServerLook{Up: s.storeWorks(), ConfigRefused: fileRefused, Untaken: map[telemetry.BrokerQueue]int64{}}
	for _, t := range s.Troubles() {
		if failing := (telemetry.BrokerQueue{Broker: t.Broker, Queue: t.Queue}); t.Broker != "" && !slices.Contains(look.Failing, failing) {
			look.Failing = append(look.Failing, failing)
		}
	}
	for _, b := range s.brokers {
		for _, q := range b.finder.current().untaken {
			look.Untaken[telemetry.BrokerQueue{Broker: b.Name, Queue: q.Queue}] = q.Messages
		}
	}
	return look
}
