package findings

import (
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// QueueReport says why one queue does not move, as far as the broker and the doctor (Holdfast's checks of a broker)
// know. The command holdfast queue and the console's queue page both show it. Its texts include names that clients have
// chosen, so whoever prints them must escape them.
type QueueReport struct {
	// Activity has the broker's own facts about the queue's traffic and consumers, one for each line.
	Activity []string `json:"activity,omitempty"`

	// Findings are those that concern the queue, the worst first.
	Findings []doctor.Finding `json:"findings,omitempty"`

	// Checked names what the doctor has examined, and NotChecked what it could not, with the reason.
	Checked    []string `json:"checked,omitempty"`
	NotChecked []string `json:"not_checked,omitempty"`

	// Lagging has lines which say that messages stood still, piled up or left undelivered, where that was not enough
	// for a finding. A healthy queue may do the same.
	Lagging []string `json:"lagging,omitempty"`

	// Unwatched is true if the queue has messages, and nothing shows whether they move.
	Unwatched bool `json:"unwatched,omitempty"`

	paceLines int // how many of the first lines of Lagging say that messages are finished, but slowly or twice
}

// ForQueue makes the report about one queue from the facts that the doctor has gathered, and from its report about
// them. vhost is that of the queue, on RabbitMQ.
func ForQueue(facts *doctor.Facts, report doctor.Report, vhost, queue string) QueueReport {
	var r QueueReport
	var failureQueues, undelivered []string
	switch {
	case facts.RabbitMQ != nil:
		q := newRabbitQueue(facts, vhost, queue)
		r = q.report()
		failureQueues = q.failureQueues()
		undelivered = slices.Concat(q.describeUndelivered(), q.describeNearLimits())
	case facts.Broker != nil:
		r = surveyReport(facts, queue)
	default:
		return Unchecked("the doctor has no answer from this broker")
	}
	r.NotChecked = append(r.NotChecked, uninspectedOf(facts.Blind, queue)...)
	scope := queueScope{vhost: vhost, queue: queue, failureQueues: failureQueues}
	for _, f := range report.Findings {
		if scope.includes(f) {
			r.Findings = append(r.Findings, f)
		}
	}
	slices.SortStableFunc(r.Findings, worstFirst)
	if facts.RabbitMQ != nil && slices.ContainsFunc(r.Findings, IsOfState) {
		r.Lagging, r.paceLines = nil, 0
	}
	r.Lagging = append(r.Lagging, undelivered...)
	return r
}

// Unchecked returns the report about a queue that the doctor could not examine at all.
func Unchecked(why string) QueueReport {
	return QueueReport{NotChecked: []string{"its consumers, and why it may not move: " + why}}
}

// DeferTo makes the report agree with the state that serve has found. That rests on more samples, on the consumers'
// reports, and on failures that a broker only announces.
func (r *QueueReport) DeferTo(state queuestate.State) {
	r.Unwatched = r.Unwatched || !state.Well()
	if state == queuestate.Failing || state == queuestate.Stuck {
		r.Lagging, r.paceLines = r.Lagging[min(r.paceLines, len(r.Lagging)):], 0
	}
}

// Worst returns the finding to show in full. It is nil if the findings only warn of settings that do no harm yet.
func (r QueueReport) Worst() *doctor.Finding {
	if len(r.Findings) == 0 {
		return nil
	}
	first := &r.Findings[0]
	if harmOf(*first) == harmNoneYet && first.Severity < doctor.Error {
		return nil
	}
	return first
}

// Others returns the findings that get one line each.
func (r QueueReport) Others() []doctor.Finding {
	if r.Worst() == nil {
		return r.Findings
	}
	return r.Findings[1:]
}

// AllClear returns the sentence for a queue in which the doctor has found no problem, or "". It claims no more than was
// checked.
func (r QueueReport) AllClear() string {
	mayHaveProblem := r.Worst() != nil || len(r.Lagging) > 0 || r.Unwatched
	if mayHaveProblem || len(r.Checked) == 0 {
		return ""
	}
	if len(r.Findings) > 0 {
		return "nothing else found; checked: " + strings.Join(r.Checked, ", ")
	}
	return "nothing found; checked: " + strings.Join(r.Checked, ", ")
}

// Label returns the severity and the id of a finding, such as "warning HF011".
func Label(f doctor.Finding) string {
	switch f.Severity {
	case 0: // a stored finding may have no severity
		return f.ID
	case doctor.Info:
		return "remark " + f.ID
	}
	return f.Severity.String() + " " + f.ID
}

// Headline returns the summary of a finding, with its subject unless that is the queue itself.
func Headline(f doctor.Finding, queue string) string {
	if f.Subject == "" || strings.HasPrefix(f.Subject, fmt.Sprintf("queue %q", queue)) {
		return f.Summary
	}
	return f.Subject + ": " + f.Summary
}
