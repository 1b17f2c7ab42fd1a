package doctor

import (
	"cmp"
	"maps"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/driver/flow"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/rules/queuerole"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// The doctor does not judge whether a queue moves. It hands the samples to package queuestate, as serve does, and this file
// only gives each diagnosis the id of a check. Most problems have one id on RabbitMQ and another elsewhere, because
// baselines name them.

// flowCheck is how the doctor reports one problem.
type flowCheck struct{ onRabbitMQ, elsewhere, notice string }

const workHasStopped = "work from this queue has stopped, although its consumers look healthy"

var flowChecks = map[queuestate.Problem]flowCheck{
	queuestate.Unconsumed:     {"HF020", "HF130", "these messages are not processed, and nobody gets an error"},
	queuestate.Standstill:     {"HF022", "HF135", workHasStopped},
	queuestate.AtLimit:        {"HF022", "HF129", workHasStopped},
	queuestate.BlockedKeys:    {"", "HF135", "the work for all keys of a partition has stopped, although only some of them fail"},
	queuestate.Unacknowledged: {"HF037", "HF135", "the work may be done, and will be done again after the next restart; or it is not done at all"},
	queuestate.Looping:        {"HF038", "HF137", "the service is busy with messages that fail, and the others are late"},
	queuestate.Slow:           {"HF045", "", "work from this queue is late, and falls further behind"},
}

var severityByCertainty = map[queuestate.Certainty]Severity{queuestate.Possible: Info, queuestate.Likely: Warning, queuestate.Certain: Error}

// Judged is the diagnosis of one queue.
type Judged struct {
	queuestate.Diagnosis
	Watch flow.Watch

	// CheckID is that of the check which reports it, or empty if it is no finding.
	CheckID string

	subject string
	adjust  func(*Finding) // adds what only the broker's own facts say; may be nil
}

// Judgement returns the diagnosis of a work queue, or nil if there is no sample of it. vhost is empty on other brokers than
// RabbitMQ.
func (f *Facts) Judgement(vhost, queue string) *Judged { return f.judgements()[Head{vhost, queue}] }

func (f *Facts) judgements() map[Head]*Judged {
	f.judgedOnce.Do(func() {
		f.judged = map[Head]*Judged{}
		if f.RabbitMQ != nil && !f.RabbitMQ.Overview.StatsOff { // without statistics, every queue seems to have no consumer
			for _, v := range f.vhosts() {
				f.judgeVHost(v)
			}
		}
		if f.Broker != nil {
			for i := range f.Broker.Survey.Sources {
				f.judgeSource(&f.Broker.Survey.Sources[i])
			}
		}
	})
	return f.judged
}

func (f *Facts) judgeVHost(v *vhost) {
	withDelayedTasks := queuerole.WithDelayedTasks(f.RabbitMQ, v.name)
	for name, watch := range f.watchesOf(v) {
		j := &Judged{Watch: watch, subject: v.subject("queue", name)}
		j.Diagnosis = queuestate.Watched{Queue: name, Watch: watch, MayHoldDelayedTasks: withDelayedTasks[name]}.Diagnose()
		j.adjust = func(finding *Finding) { f.addRabbitMQFacts(finding, j.Problem, v, v.byName[name]) }
		isRestarting := j.Problem == queuestate.Unconsumed && j.Certainty == queuestate.Possible
		isMinor := j.Problem == queuestate.Slow && !j.Grows || j.mayBeOneSlowCall()
		onlyWaitsForItsJob := v.roles[name] == RoleFetched && len(watch.Samples) < 2
		loopIsTheCause := f.Loops[Head{v.name, name}].Sure && j.Problem != queuestate.Looping // findLoops weighs two loops
		if !isRestarting && !isMinor && !onlyWaitsForItsJob && !loopIsTheCause {
			j.CheckID = flowChecks[j.Problem].onRabbitMQ
		}
		f.judged[Head{v.name, name}] = j
	}
}

// mayBeOneSlowCall is true for a standstill that is only possible, and has kept no message from being delivered. Any
// handler that takes longer than the watch shows that, so it is a remark and no finding.
func (j *Judged) mayBeOneSlowCall() bool {
	first, last := j.Watch.First(), j.Watch.Last()
	keepsOthersWaiting := first.Ready.Or(0) > 0 && last.Ready.Or(0) > 0 && first.Delivered == last.Delivered
	return j.Problem == queuestate.Standstill && j.Certainty == queuestate.Possible && !keepsOthersWaiting && last.Clients.Unheard == 0
}

// judgeSource judges a queue of another broker than RabbitMQ. There, a remark is no finding.
func (f *Facts) judgeSource(s *broker.SourceSurvey) {
	watch, wasWatched := f.Broker.Watches[s.Queue]
	if surveyed := sampleOfSurvey(s, f); !wasWatched || len(watch.Samples) == 0 && surveyed.HasWork() {
		watch.Samples = []flow.Sample{surveyed}
	}
	if s.Err != nil || len(watch.Samples) == 0 {
		return
	}
	watch.Samples = slices.Clone(watch.Samples)
	addSurveyTo(watch.Last(), s)
	j := &Judged{Watch: watch, subject: sourceSubject(s), Diagnosis: queuestate.Watched{Queue: s.Queue, Watch: watch}.Diagnose()}
	j.adjust = func(finding *Finding) {
		finding.Evidence = append(finding.Evidence, backlogText(s))
		if j.Problem == queuestate.Unconsumed && s.Next != "" {
			finding.Evidence = append(finding.Evidence, s.Next)
		}
		if j.Certainty == queuestate.Likely && j.Alike != "" { // the commands print Limits only for a remark
			finding.Remedy = append(finding.Remedy, "But "+j.Alike+".")
		}
	}
	if j.Certainty > queuestate.Possible && s.Stopped == "" { // the check for that setting has the cause
		j.CheckID = flowChecks[j.Problem].elsewhere
	}
	f.judged[Head{Queue: s.Queue}] = j
}

// sampleOfSurvey stands in for the watch of a queue that was only surveyed, because it is empty or its watch has failed.
func sampleOfSurvey(s *broker.SourceSurvey, f *Facts) flow.Sample {
	sample := flow.Sample{
		TakenAt: f.Now, Ready: optional.Counted(int64(s.Ready)), Unsettled: int64(s.Unsettled), DelayedOrHeld: int64(s.Copies), BehindKey: int64(s.BehindKey),
	}
	if s.Consumers >= 0 {
		sample.Consumers = optional.Counted(int64(s.Consumers))
	}
	return sample
}

// addSurveyTo adds the numbers that are too costly for each sample.
func addSurveyTo(sample *flow.Sample, s *broker.SourceSurvey) {
	sample.Past.OldestAge = max(sample.Past.OldestAge, s.Oldest)
	sample.Setup.Retention = cmp.Or(sample.Setup.Retention, s.Retention)
	sample.Partitions = slices.Clone(sample.Partitions)
	for i := range sample.Partitions {
		sample.Partitions[i].Age = s.PartitionAges[sample.Partitions[i].Name]
	}
}

// findJudged makes the [Check].Find that reports the diagnoses with one id.
func findJudged(id string) func(*Facts) []Finding {
	return func(f *Facts) (found []Finding) {
		for _, j := range f.judgements() {
			if j.CheckID != id {
				continue
			}
			finding := Finding{
				Severity: severityByCertainty[j.Certainty], Subject: j.subject, Summary: textfmt.LowerFirst(j.Summary),
				Evidence: slices.Clone(j.Evidence), Notice: flowChecks[j.Problem].notice, Remedy: j.Remedy(), Limits: j.Alike,
			}
			j.adjust(&finding)
			finding.Evidence = truncateList(finding.Evidence)
			found = append(found, finding)
		}
		return found
	}
}

// Remedy returns the advice and the further steps.
func (j *Judged) Remedy() []string {
	if j.Advice == "" {
		return slices.Clone(j.Steps)
	}
	return append([]string{j.Advice + "."}, j.Steps...)
}

// standing returns [Report.Standing]: the queues in which work has waited throughout, and which are neither well nor have a
// finding. A queue that is merely slow has successes, and is left out unless it grows.
func (f *Facts) standing() (all []string) {
	judged := f.judgements()
	byName := func(a, b Head) int { return cmp.Or(cmp.Compare(a.VHost, b.VHost), cmp.Compare(a.Queue, b.Queue)) }
	for _, queue := range slices.SortedFunc(maps.Keys(judged), byName) {
		j := judged[queue]
		succeeds := j.Problem == queuestate.Repeats || j.Problem == queuestate.Slow && !j.Grows
		hasJustBegun := j.Problem == queuestate.Waiting && !j.Watch.First().HasWork()
		if j.Problem == queuestate.NoProblem || j.CheckID != "" || succeeds || hasJustBegun || f.Loops[queue].Sure {
			continue
		}
		text := j.subject + ": " + textfmt.LowerFirst(j.Summary)
		if len(j.Evidence) > 0 {
			text += "; " + j.Evidence[0]
		}
		all = append(all, text)
	}
	return all
}
