package recordings

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/flow"
	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
	"github.com/holdfast-mq/holdfast/internal/operations/findings"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// expected is what everybody must say of a recording. A healthy queue has no problems.
type expected struct {
	problems []queuestate.Problem // any of these, since a few seconds may show only the symptom
	advice   string               // a part of serve's
}

func problems(all ...queuestate.Problem) []queuestate.Problem { return all }

// expectations are by the name of a recording, or by its end for all brokers.
var expectations = map[string]expected{
	"quiet": {}, "busy": {}, "long-jobs": {}, "holdfast-works": {}, "holdfast-has-dead-endpoints": {},

	"stops":                            {problems: problems(queuestate.Unconsumed), advice: "Start the service"},
	"too-slow":                         {problems: problems(queuestate.Slow)},
	"hangs":                            {problems: problems(queuestate.Standstill, queuestate.AtLimit, queuestate.Looping)},
	"hangs-quiet":                      {problems: problems(queuestate.Standstill, queuestate.Looping)},
	"gives-back":                       {problems: problems(queuestate.Looping)},
	"rejects":                          {problems: problems(queuestate.Failures, queuestate.Unacknowledged)},
	"one-bad-part":                     {problems: problems(queuestate.Standstill), advice: "holdfast park"},
	"holdfast-times-out":               {problems: problems(queuestate.Failures, queuestate.Standstill), advice: "hang until their timeout"},
	"holdfast-fails-into-long-backoff": {problems: problems(queuestate.Failures, queuestate.Waiting)},

	"kafka-holdfast-fails-into-long-backoff": {problems: problems(queuestate.BlockedKeys), advice: "holdfast resume"},
	"kafka-hangs":                            {problems: problems(queuestate.Standstill), advice: "Restart that member"},
	"rabbitmq-hangs-quiet":                   {problems: problems(queuestate.Standstill), advice: "set a prefetch"},
	"jetstream-too-slow":                     {problems: problems(queuestate.Slow), advice: "Raise its MaxAckPending"},
}

// served has serve's record after the polls, as its console shows it, and the alarms that it has sent.
func served(t *testing.T, polls []Sample) (q *queuestate.Queue, now time.Time, alarms []string) {
	q = &queuestate.Queue{Source: incident.Source{Queue: "orders"}}
	var list incident.List
	for _, poll := range polls {
		sample := poll.Restore()
		sample.Past, now = flow.Past{}, poll.TakenAt
		seen := incident.Queue{Source: q.Source, Ready: sample.Ready.Or(0), Consumers: sample.Consumers.Or(incident.Unknown), Totals: &sample, HeldFailed: &queues.FailedCount{}}
		q.Observe(seen, 0, now)
		stored, err := json.Marshal(q.Track)
		if q.Track = (queuestate.Track{}); err != nil || json.Unmarshal(stored, &q.Track) != nil {
			t.Fatal("the record cannot be stored", err)
		}
		_, verdict := q.Judge(nil, now)
		list.Observe(incident.Survey{}, []incident.Verdict{verdict}, func(incident.Source) string { return "" }, now)
		for _, question := range list.Questions(now) {
			list.Answer(question, incident.MainError{}, now)
		}
		for _, e := range list.Entries() {
			e.Tell("hook", e.Told["hook"])
			for _, change := range e.Due("hook") {
				e.Tell("hook", change.Told)
				alarms = append(alarms, change.Kind)
			}
		}
	}
	return q, now, alarms
}

func factsOf(samples []Sample) *doctor.Facts {
	var watch flow.Watch
	for _, s := range samples {
		watch.Samples = append(watch.Samples, s.Restore())
	}
	source := broker.SourceSurvey{Queue: "orders", Consumers: -1, PartitionAges: map[string]time.Duration{}}
	for _, p := range watch.Last().Partitions {
		source.PartitionAges[p.Name] = p.Age
	}
	return &doctor.Facts{Broker: &doctor.BrokerFacts{Survey: broker.Survey{Sources: []broker.SourceSurvey{source}}, Watches: map[string]flow.Watch{"orders": watch}}}
}

func TestEveryCallerSaysTheSame(t *testing.T) {
	files, _ := filepath.Glob("testdata/*.json")
	if len(files) < len(expectations) {
		t.Fatalf("only %d recordings", len(files))
	}
	for _, file := range files {
		name := strings.TrimSuffix(filepath.Base(file), ".json")
		t.Run(name, func(t *testing.T) {
			var recording Recording
			if text, err := os.ReadFile(file); err != nil || json.Unmarshal(text, &recording) != nil {
				t.Fatal("it cannot be read", err)
			}
			want, isKnown := expectations[name]
			if _, scenario, _ := strings.Cut(name, "-"); !isKnown {
				want, isKnown = expectations[scenario]
			}
			switch {
			case !isKnown:
				t.Fatal("nothing is expected of it")
			case want.problems == nil:
				checkHealthy(t, recording)
			default:
				checkIncident(t, recording, want)
			}
		})
	}
}

func checkHealthy(t *testing.T, recording Recording) {
	q, now, alarms := served(t, recording.Polls)
	if status, _ := q.Judge(nil, now); len(alarms) > 0 || !status.State.Well() {
		t.Errorf("serve has sent %v, and the console says %s: %s", alarms, status.State, status.Reason)
	}
	facts := factsOf(recording.Watch)
	if report := doctor.Examine(facts); len(report.Findings) > 0 {
		t.Errorf("the doctor finds %+v", report.Findings)
	}
}

func checkIncident(t *testing.T, recording Recording, want expected) {
	q, now, alarms := served(t, recording.Polls)
	status, _ := q.Judge(nil, now)
	facts := factsOf(recording.Watch)
	report, brief, long := doctor.Examine(facts), facts.Judgement("", "orders"), q.Diagnose(now)
	t.Logf("serve: %v %s: %s. %s\nwatch: %s %d: %s. %s", alarms, status.State, status.Reason, status.Advice, brief.Problem, brief.Certainty, brief.Summary, brief.Advice)
	if len(alarms) != 1 || !status.Due || !strings.Contains(status.Advice, want.advice) {
		t.Errorf("serve must send one alarm, and the console advise %q", want.advice)
	}
	if !slices.Contains(want.problems, long.Problem) || !slices.Contains(want.problems, brief.Problem) {
		t.Errorf("the problem is %q for serve and %q for a command, and not %v", long.Problem, brief.Problem, want.problems)
	}
	if long.Problem != queuestate.Slow && strings.Contains(long.Advice+brief.Advice, "Add consumers") {
		t.Error("more consumers would not help")
	}
	if len(report.Findings)+len(report.Standing) == 0 {
		t.Error("the doctor finds nothing")
	}
	if allClear := findings.ForQueue(facts, report, "", "orders").AllClear(); allClear != "" {
		t.Errorf("holdfast queue ends with %q", allClear)
	}
}
