package findings

import (
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/driver/flow"
	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// This file adds a queue's diagnosis to its report, unless a finding has it, and the counts from which it comes.

// ForWatch makes the report about a queue of which the broker gives only counts, as RabbitMQ does without its
// management API. Those are not enough for an all-clear.
func ForWatch(queue string, w flow.Watch) (r QueueReport) {
	if len(w.Samples) == 0 {
		r.couldNotWatch(fmt.Sprint(w.Err))
		return r
	}
	r.Activity = describeCounts(w)
	if last := w.Last(); last.Consumers.Known() {
		r.Activity = append(r.Activity, textfmt.Amount(last.Ready.Or(0), "message")+" ready for delivery, "+textfmt.Amount(last.Consumers.Or(0), "consumer"))
	}
	r.addDiagnosis(&doctor.Judged{Watch: w, Diagnosis: queuestate.Watched{Queue: queue, Watch: w}.Diagnose()})
	return r
}

// addDiagnosis rules out an all-clear unless the queue is well.
func (r *QueueReport) addDiagnosis(j *doctor.Judged) {
	r.Unwatched = r.Unwatched || !j.IsWell && j.Problem == queuestate.NoProblem
	if j.Watch.Err != nil && !j.IsWell {
		r.couldNotWatch("the broker stopped answering: " + j.Watch.Err.Error())
	}
	if j.Problem == queuestate.NoProblem || j.CheckID != "" {
		return
	}
	lines := []string{textfmt.LowerFirst(j.Summary)}
	for _, evidence := range j.Evidence[:min(len(j.Evidence), maxPartitionLines)] {
		lines = append(lines, "  "+evidence)
	}
	for _, step := range j.Remedy() {
		if strings.HasPrefix(step, "holdfast ") {
			step = "  " + step
		}
		lines = append(lines, step)
	}
	if j.Alike != "" && j.Certainty < queuestate.Certain {
		lines = append(lines, "But "+j.Alike+".")
	}
	r.Lagging = append(lines, r.Lagging...)
	if j.Problem == queuestate.Slow || j.Problem == queuestate.Repeats {
		r.paceLines = len(lines)
	}
}

func (r *QueueReport) couldNotWatch(why string) {
	r.Unwatched = true
	r.NotChecked = append(r.NotChecked, doctor.WhetherItMoves+why)
}

// IsExplained reports whether a survey already says why its queue does not move, so that a watch would add nothing.
func IsExplained(s *broker.SourceSurvey) bool {
	return s.Err != nil || s.Stopped != "" || len(s.ResetSteps) > 0
}

func describeCounts(w flow.Watch) []string {
	if len(w.Samples) < 2 {
		return nil
	}
	first, last, took := w.First(), w.Last(), w.Took().Round(time.Second)
	text := fmt.Sprintf("in %v: waiting %s", took, describeChange(first.Ready.Or(0), last.Ready.Or(0)))
	if !last.IsOnlyDepth && !last.ReadyHasUnsettled {
		text += ", in flight " + describeChange(first.Unsettled, last.Unsettled)
	}
	if left, joined := w.Turnover(); left+joined > 0 {
		return []string{text, fmt.Sprintf("in %v: %s left, %d joined", took, textfmt.Count(left, "member"), joined)}
	}
	return []string{text}
}

func describeChange(from, to int64) string {
	return "from " + textfmt.Number(from) + " to " + textfmt.Number(to)
}
