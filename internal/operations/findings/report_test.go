package findings

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/flow"
	"github.com/holdfast-mq/holdfast/internal/driver/management"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

// rabbit is two snapshots of a broker, ten seconds apart. At first one worker keeps up with the queue orders.
type rabbit struct{ before, now *management.Snapshot }

func newRabbit() rabbit {
	snapshot := func(at time.Time, done int64) *management.Snapshot {
		return &management.Snapshot{
			TakenAt: at, Overview: management.Overview{Version: "4.3.0", RatesMode: "basic"},
			Nodes:     []management.Node{{Name: "rabbit@a", Running: true}},
			Exchanges: []management.Exchange{{VHost: "/", Name: "shop", Type: "topic"}, {VHost: "/", Name: "audit", Type: "topic"}},
			Bindings:  []management.Binding{{VHost: "/", Source: "shop", Destination: "orders", Key: "orders.created"}},
			Queues: []management.Queue{{
				VHost: "/", Name: "orders", Type: "classic", Durable: true, Node: "rabbit@a",
				Totals: management.QueueTotals{Published: done, Delivered: done, Acked: done},
			}},
		}
	}
	start := time.Now()
	r := rabbit{snapshot(start, 100), snapshot(start.Add(10*time.Second), 120)}
	r.addConsumer("worker", "10.0.0.7", 10)
	return r
}

func (r rabbit) each(change func(*management.Snapshot)) {
	change(r.before)
	change(r.now)
}

func (r rabbit) addConsumer(name, host string, prefetch int64) {
	r.each(func(s *management.Snapshot) {
		connection := fmt.Sprintf("%s:%d -> 10.0.0.2:5672", host, 40000+len(s.Connections))
		channel, totals := connection+" (1)", s.Queues[0].Totals
		s.Queues[0].Consumers++
		s.Connections = append(s.Connections, management.Connection{Name: connection, ClientName: name, VHost: "/"})
		s.Channels = append(s.Channels, management.Channel{
			Name: channel, Connection: connection, VHost: "/", Prefetch: prefetch, Consumers: 1, Delivered: totals.Delivered, Acked: totals.Acked,
		})
		s.Consumers = append(s.Consumers, management.Consumer{VHost: "/", Queue: "orders", Channel: channel, Prefetch: prefetch, Ack: true, Active: true})
	})
}

func (r rabbit) makeIdle() { r.now.Queues[0].Totals = r.before.Queues[0].Totals }

// hold leaves unacknowledged messages with the first consumer.
func (r rabbit) hold(before, now int64) {
	for s, n := range map[*management.Snapshot]int64{r.before: before, r.now: now} {
		q := &s.Queues[0]
		q.Messages, q.Unacked, s.Channels[0].Unacked = n, n, n
		q.Totals.Published += n
		q.Totals.Delivered += n
	}
}

func (r rabbit) rejectAll() {
	r.each(func(s *management.Snapshot) { s.Queues[0].Totals.Acked, s.Channels[0].Acked = 0, 0 })
}

func (r rabbit) dropAt(exchange string) {
	r.each(func(s *management.Snapshot) {
		s.Channels = append(s.Channels, management.Channel{Name: "publisher", VHost: "/", User: "shop"})
	})
	r.now.Channels[len(r.now.Channels)-1].Dropped = 20
	r.now.Exchanges[slices.IndexFunc(r.now.Exchanges, func(e management.Exchange) bool { return e.Name == exchange })].In = 20
}

func (r rabbit) report() QueueReport {
	facts := &doctor.Facts{RabbitMQ: r.now, Before: r.before}
	return ForQueue(facts, doctor.Examine(facts), "/", "orders")
}

func idsOf(all []doctor.Finding) string {
	var ids []string
	for _, f := range all {
		ids = append(ids, f.ID)
	}
	return strings.Join(ids, " ")
}

func wantLines(t *testing.T, lines []string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if text := strings.Join(lines, "\n"); !strings.Contains(text, part) {
			t.Errorf("%q is missing in:\n%s", part, text)
		}
	}
}

func TestForQueue_picks_and_ranks_the_findings(t *testing.T) {
	for name, c := range map[string]struct {
		stage func(rabbit)
		want  string
	}{
		"healthy":               {func(rabbit) {}, ""},
		"idle":                  {rabbit.makeIdle, ""},
		"slow but working":      {func(r rabbit) { r.hold(8, 8) }, ""},
		"a loss before a delay": {rabbit.rejectAll, "HF011 HF037"},
		"an alarm":              {func(r rabbit) { r.now.Nodes[0].MemoryAlarm = true }, "HF040"},
		"a wrong key":           {func(r rabbit) { r.makeIdle(); r.dropAt("shop") }, "HF073"},
		"no binding":            {func(r rabbit) { r.makeIdle(); r.now.Bindings = nil; r.dropAt("shop") }, "HF073"},
		"another's wrong key":   {func(r rabbit) { r.makeIdle(); r.dropAt("audit") }, ""},
		"another's node":        {func(r rabbit) { r.now.Nodes = append(r.now.Nodes, management.Node{Name: "rabbit@b"}) }, ""},
		"its own node":          {func(r rabbit) { r.now.Nodes[0].Running = false }, "HF044"},
		"another's backlog": {func(r rabbit) {
			r.now.Queues = append(r.now.Queues, management.Queue{VHost: "/", Name: "orders2", Ready: 5, Messages: 5})
		}, ""},
		"the last of many with a missing exchange": {func(r rabbit) {
			missing := management.Arguments{"x-dead-letter-exchange": "gone"}
			r.now.Queues[0].Arguments = missing
			for i := range 20 {
				r.now.Queues = append(r.now.Queues, management.Queue{VHost: "/", Name: fmt.Sprint("a", i), Arguments: missing})
			}
		}, "HF001"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRabbit()
			c.stage(r)
			report := r.report()
			if got := idsOf(report.Findings); got != c.want {
				t.Errorf("want %q, got %q", c.want, got)
			}
			if isClear := report.AllClear() != ""; isClear != (c.want == "") || len(report.NotChecked) > 0 {
				t.Errorf("it ends with %q in %+v", report.AllClear(), report)
			}
		})
	}
}

func TestForQueue_gives_a_harmless_setting_one_line(t *testing.T) {
	r := newRabbit()
	r.now.Queues[0].Type = "quorum"
	if report := r.report(); report.Worst() != nil || idsOf(report.Others()) != "HF004" || report.AllClear() == "" {
		t.Errorf("%+v", report)
	}
}

func TestForQueue_does_not_call_well_what_it_could_not_check(t *testing.T) {
	for name, c := range map[string]struct {
		stage     func(*rabbit)
		unchecked string
	}{
		"one snapshot":      {func(r *rabbit) { r.before = nil }, "traffic"},
		"a short watch":     {func(r *rabbit) { r.now.TakenAt = r.before.TakenAt.Add(6 * time.Second) }, "traffic"},
		"no counters":       {func(r *rabbit) { r.now.Overview.RatesMode = "none" }, "traffic"},
		"too many queues":   {func(r *rabbit) { r.now.Queues[0].Brief = true }, "traffic"},
		"counters are new":  {func(r *rabbit) { r.now.Queues[0].Totals = management.QueueTotals{} }, "traffic"},
		"a stream":          {func(r *rabbit) { r.now.Queues[0].Type = "stream" }, "traffic"},
		"an unlisted queue": {func(r *rabbit) { r.now.Queues[0].Name = "other" }, "nothing"},
		"no monitoring tag": {func(r *rabbit) {
			r.now.Nodes = nil
			r.now.Denied = []string{"the list of nodes may not be read: give the user the tag monitoring"}
		}, "alarms"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRabbit()
			c.stage(&r)
			if report := r.report(); len(report.NotChecked) != 1 || strings.Contains(report.AllClear(), c.unchecked) {
				t.Errorf("it ends with %q in %+v", report.AllClear(), report)
			}
		})
	}
	refused := surveyed(broker.SourceSurvey{Err: errors.New("access denied")})
	for _, report := range []QueueReport{refused, ForQueue(&doctor.Facts{}, doctor.Report{}, "", "orders")} {
		if report.AllClear() != "" || len(report.NotChecked) != 1 {
			t.Errorf("it ends with %q in %+v", report.AllClear(), report)
		}
	}
}

func TestForQueue_states_a_lag_that_is_no_finding(t *testing.T) {
	hung, greedy := newRabbit(), newRabbit()
	hung.makeIdle()
	hung.hold(1, 1)
	greedy.hold(140, 160)
	justStopped := newRabbit()
	justStopped.now.Consumers = nil
	q := &justStopped.now.Queues[0]
	q.Consumers, q.Ready, q.Messages = 0, 2, 2
	atLimit := watchOf(func(int64) flow.Sample {
		sample := acks(9, 2, 7, 0)
		sample.Setup.Limit, sample.Setup.LimitName, sample.Setup.LimitIsShared = optional.Counted(2), "MaxAckPending", true
		return sample
	})
	for want, report := range map[string]QueueReport{
		"nobody consumes the queue, which has 2 messages": justStopped.report(),
		"nobody consumes the queue":                       watched(watchOf(func(int64) flow.Sample { return acks(2, 0, 7, 0) }), nil),
		"nothing has been finished":                       hung.report(),
		"a small prefetch":                                greedy.report(),
		"stays at offset 5":                               watched(watchOf(func(int64) flow.Sample { return offsets(9, 5) }), nil),
		"fill its MaxAckPending of 2":                     watched(atLimit, nil),
	} {
		wantLines(t, report.Lagging, want)
		if report.AllClear() != "" || len(report.Findings) > 0 {
			t.Errorf("it ends with %q in %+v", report.AllClear(), report)
		}
	}
}

func TestForQueue_shows_one_stranger_among_many_consumers(t *testing.T) {
	r := newRabbit()
	for i := range 300 {
		r.addConsumer(fmt.Sprint("worker-", i), fmt.Sprint("10.1.0.", i%200), 10)
	}
	r.addConsumer("shop", "10.0.0.9", 0)
	lines := r.report().Activity
	wantLines(t, lines, "302 consumers", `"shop" at 10.0.0.9, no prefetch limit`, `300 like "worker-0" on 200 hosts, prefetch 10`)
	if len(lines) > 3+maxConsumerLines {
		t.Errorf("%d lines", len(lines))
	}
}

func surveyed(s broker.SourceSurvey) QueueReport {
	s.Queue = "orders/billing"
	facts := &doctor.Facts{Now: time.Now(), Broker: &doctor.BrokerFacts{Survey: broker.Survey{
		Sources: []broker.SourceSurvey{s}, Trouble: []string{"topic payroll: only 1 of the 3 replicas are in sync"},
	}}}
	return ForQueue(facts, doctor.Examine(facts), "", s.Queue)
}

func TestForQueue_shows_the_facts_of_a_survey(t *testing.T) {
	changing := watchOf(func(s int64) flow.Sample {
		sample := offsets(9, 5)
		sample.Clients.IDs = []string{"a", fmt.Sprint("b", s/6)}
		return sample
	})
	group := watched(changing, func(s *broker.SourceSurvey) {
		s.Consumers, s.Clients = 2, []broker.Client{{Name: "a", Partitions: 1}, {Name: "b\x1b"}}
	})
	wantLines(t, group.Activity, `"a", 1 partition`, `"b\x1b", 0 partitions`, "in 10s: 1 member left, 1 joined")
	wantLines(t, group.Lagging, "max.poll.interval.ms")
	reader := surveyed(broker.SourceSurvey{Consumers: -1, Unsettled: 8, AckWait: 150 * time.Second, Acknowledged: "deleted", AckWaitName: "visibility timeout"})
	wantLines(t, reader.Activity, "8 delivered and not deleted", "visibility timeout of 2m30s")
	wantLines(t, reader.NotChecked, "who consumes it")
	wantLines(t, reader.Lagging, "None has been seen to succeed")
	uncounted := surveyed(broker.SourceSurvey{Consumers: -1, AckWait: time.Minute, AckWaitName: "ack deadline"})
	if !slices.Equal(uncounted.Activity, []string{"its ack deadline is 1m"}) {
		t.Error(uncounted.Activity)
	}
}

func TestFromIncidents_has_the_findings_of_one_queue_and_of_its_broker(t *testing.T) {
	orders := incident.Source{Broker: "shop", Queue: "orders"}
	finding := func(brokerName, queue, text string) incident.Incident {
		return incident.Incident{Kind: incident.Finding, Sources: []incident.Source{{Broker: brokerName, Queue: queue}}, Text: text}
	}
	got := FromIncidents([]incident.Incident{
		{Kind: incident.Stalled, Sources: []incident.Source{orders}, Evidence: []string{"HF022: its consumers are stuck"}},
		finding("shop", "orders", "HF047: this queue is full"),
		finding("shop", "", `HF040, node "a": RabbitMQ blocks all publishers`),
		finding("shop", "", `HF046, the broker's clock: it is late`),
		finding("shop", "bills", "HF034: it is down"),
		finding("hr", "", `HF042, connection "b": RabbitMQ takes no messages`),
	}, orders)
	if idsOf(got) != "HF047 HF022 HF040" || got[0].Summary != "this queue is full" {
		t.Errorf("%+v", got)
	}
}

func TestAddToQueues_keeps_what_harms_each_queue(t *testing.T) {
	r := newRabbit()
	r.rejectAll()
	r.now.Nodes[0].DiskAlarm = true
	r.now.Queues = append(r.now.Queues, management.Queue{VHost: "/", Name: "bills", Type: "quorum"})
	queues := []incident.Queue{{Source: incident.Source{Queue: "orders"}}, {Source: incident.Source{Queue: "bills"}}}
	AddToQueues(queues, doctor.Examine(&doctor.Facts{RabbitMQ: r.now, Before: r.before}), "/")
	orders, bills := FromRecord(queues[0].Findings), FromRecord(queues[1].Findings)
	if idsOf(orders) != "HF011 HF037 HF040" || idsOf(bills) != "HF040" || orders[0].Severity != doctor.Warning {
		t.Errorf("%+v", queues)
	}
}

func TestForQueue_does_not_say_when_a_message_in_flight_comes_again(t *testing.T) {
	for _, name := range []string{"ack wait", "visibility timeout", "ack deadline"} {
		report := surveyed(broker.SourceSurvey{Consumers: -1, Unsettled: 2, AckWait: 2 * time.Second, AckWaitName: name})
		wantLines(t, report.Activity, name+" of 2s is how long the broker waits", "unless the consumer extends it")
	}
}

func TestForQueue_blames_no_handler_for_a_partition_that_no_consumer_has(t *testing.T) {
	for owner, want := range map[string]bool{"": false, "a": true} {
		report := watched(watchOf(func(int64) flow.Sample {
			sample := offsets(9, 5)
			sample.Partitions = []flow.Partition{{Name: "orders/0", Owner: owner, Backlog: 9, Offset: sample.Finished, Finished: sample.Finished}}
			return sample
		}), nil)
		if strings.Contains(strings.Join(report.Lagging, "\n"), "holdfast park") != want {
			t.Errorf("with the owner %q: %q", owner, report.Lagging)
		}
	}
}
