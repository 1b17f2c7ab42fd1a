package console

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/timetext"
	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
	"github.com/holdfast-mq/holdfast/internal/operations/findings"
	"github.com/holdfast-mq/holdfast/internal/operations/parking"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// This file has the page of one source queue. The page shows the queue's state, such as "failing" or "stuck", its
// errors, its history and its controls. Start with [showQueue]. The errors come from queue_errors.go, and the chart
// from history_chart.go.

// showObstaclesFor is how long after the end of a pause the page says what else still stops the queue.
const showObstaclesFor = 5 * time.Minute

type queuePage struct {
	queuestate.Detail

	// Failed counts the queue's failed messages in the store. AllFailed also counts those on the broker, and is the
	// number that pages show.
	Failed    int64 `json:"failed"`
	AllFailed int64 `json:"all_failed"`

	// Incidents are the queue's problems other than its state, such as findings of the doctor, which checks the broker.
	Incidents []incident.Incident `json:"incidents,omitempty"`

	// Evidence has the doctor's findings that explain the state, unless Incidents has them.
	Evidence []string `json:"evidence,omitempty"`

	// Doctor has the queue's consumers, and the findings in full. Those may name other queues, so only users who see
	// all queues get it.
	Doctor *findings.QueueReport `json:"doctor,omitempty"`

	Errors      queueErrors       `json:"-"`
	Plans       []planPage        `json:"-"` // the replays to this queue that are open or have just ended
	Hold        holdStatus        `json:"-"` // its held messages, which wait on the broker for a later attempt
	Returning   *retryingMessages `json:"-"` // its retrying and held messages; nil unless they were searched for
	Resumed     int64             `json:"-"` // how many held messages the user has just returned to the queue
	JustResumed bool              `json:"-"` // a pause has ended within showObstaclesFor
	OnlyWatches bool              `json:"-"` // holdfast serve raises alarms, but stores no messages
	Chart       *historyChart     `json:"-"`
	Hours       int64             `json:"-"` // of history in Chart
	MayOperate  bool              `json:"-"`
	CanPark     bool              `json:"-"` // the page offers to look for a message that blocks the consumer
	Suspects    parking.Report    `json:"-"` // what suggests such a message

	CanParkInPlace bool `json:"-"` // some of its held messages may wait in place, and block their keys
}

// LeadsWithFailures is true if its failed messages are the worst thing about the queue.
func (page queuePage) LeadsWithFailures() bool {
	if page.AllFailed <= 0 {
		return false
	}
	hasUrgentState := page.Due || page.State == queuestate.Paused
	return page.State == queuestate.Failing || !hasUrgentState
}

// CountsFailedMessages reports whether the state's Reason is itself a count of failed messages. If the heading has
// their total, the page then leaves the Reason out.
func (page queuePage) CountsFailedMessages() bool { return countsFailedMessages(&page.Status) }

// HasReplicaInTrouble reports whether one of the consumers that report to serve is silent, or in another condition than
// the others.
func (page queuePage) HasReplicaInTrouble() bool {
	return slices.ContainsFunc(page.Replicas, func(r queuestate.Replica) bool { return r.Silent || r.Label() != page.Replicas[0].Label() })
}

// HasUrgentError is true if the queue's state is an incident, or if one of its errors is urgent.
func (page queuePage) HasUrgentError() bool {
	return page.Due || slices.ContainsFunc(page.Errors.Cards, errorCard.IsUrgent)
}

// WaitIsProblem is true if the queue's problem is that its messages wait, and not that they fail.
func (page queuePage) WaitIsProblem() bool {
	return looksUnwell(&page.Status) && page.State != queuestate.Failing
}

// LooksUnwell reports whether its state is an incident, or may become one.
func (page queuePage) LooksUnwell() bool { return looksUnwell(&page.Status) }

// Mutes reports whether somebody has declared a state normal for this queue, so that it raises no alarm.
func (page queuePage) Mutes(s queuestate.State) bool { return slices.Contains(page.Control.Muted, s) }

func showQueue(rc *requestContext) (page queuePage, err error) {
	source := rc.params.source()
	page.Hours = min(cmp.Or(rc.params.number("hours"), 1), int64(queuestate.HistoryLength.Hours()))
	chartLength := time.Duration(page.Hours) * time.Hour
	status, err := rc.statusAfterPoll()
	if err != nil {
		return page, err
	}
	if !rc.isAPI {
		if page.Plans, err = rc.recentPlans(status.At, sendsTo(source)); err != nil {
			return page, err
		}
	}
	listed := rc.listQueues(status.Backlogs, rc.scopedStore)
	survey := rc.survey(listed)
	page.Detail, err = rc.scopedStore.SourceQueues().Detail(rc.ctx, survey, source, chartLength)
	if err != nil {
		return page, err
	}
	q := unknownQueue(queueKey{source.Broker, source.Queue})
	if i := slices.IndexFunc(listed, func(q queueStatus) bool { return q.source() == source }); i >= 0 {
		q = listed[i]
	}
	s := &snapshot{queues: []queueStatus{q}, storedFailures: rc.failedInStore(status.Backlogs), policy: status.Policy}
	s.addState(rc, &s.queues[0], &page.Status, &status)
	page.Warnings = append(rc.cannotWriteWarnings(), page.Warnings...)
	page.Failed = countStored(rc, &page.Status, source, status.Backlogs)
	page.AllFailed = page.Status.Failed
	if err := page.addInterruptedPlans(rc); err != nil {
		return page, err
	}
	page.MayOperate = rc.canOperate(source.Broker, source.Queue)
	page.JustResumed = !page.Control.Paused() && status.At.Sub(page.Control.ResumedAt) < showObstaclesFor
	page.OnlyWatches = rc.onlyWatches()
	overview, err := rc.scopedStore.SourceQueues().Overview(rc.ctx, survey, source.Queue)
	page.addIncidents(overview.Incidents)
	if rc.scopedStore.Whole() {
		page.Doctor = new(reportOn(source, rc.doctorPolls()))
		page.Doctor.DeferTo(page.State)
		page.Doctor.Findings = findings.Explain(page.Doctor.Findings, page.Restraint())
	}
	if err != nil || rc.isAPI {
		return page, err
	}
	err = page.addHTMLOnlyFields(rc, &status, s, chartLength)
	return page, err
}

// addInterruptedPlans warns of the plans for this queue that a restart has ended, until somebody makes another.
func (page *queuePage) addInterruptedPlans(rc *requestContext) error {
	if len(page.Plans) > 0 || rc.Mirror == nil {
		return nil
	}
	interrupted, err := rc.scopedStore.Plans.Interrupted(rc.ctx)
	for _, p := range interrupted {
		if slices.Contains(p.Sources, failures.Source(page.Source)) {
			page.Warnings = append(page.Warnings, p.String())
		}
	}
	return err
}

// countStored counts the stored messages that name source as their queue. On a temporary copy, it also counts the other
// messages from the queue's dead-letter queues.
func countStored(rc *requestContext, s *queuestate.Status, source incident.Source, backlogs []failures.Backlog) (n int64) {
	for _, b := range backlogs {
		isOfQueue := b.Queue == source.Queue || slices.Contains(rc.copiedDeadLetterQueues(s), b.Place)
		if b.Broker == source.Broker && isOfQueue {
			n += b.Waiting
		}
	}
	return n
}

// addHTMLOnlyFields adds what the API leaves out. s has only this queue, and length is the time that the chart covers.
func (page *queuePage) addHTMLOnlyFields(rc *requestContext, status *failures.Status, s *snapshot, length time.Duration) error {
	if err := s.loadAdvisor(rc, status); err != nil {
		return err
	}
	page.Hold = s.queues[0].Hold
	page.dropRepeatedFindings()
	page.Resumed = rc.params.number("resumed")
	pauses, err := loadPauses(rc, &page.Status, timeSpan{status.At.Add(-length), status.At})
	if err != nil {
		return err
	}
	page.Chart = newHistoryChart(&page.Detail, pauses, status.At, length)
	page.Chart.choose(rc.params.text("chart"), page.WaitIsProblem())
	if err := page.addErrors(rc, status, s); err != nil {
		return err
	}
	if rc.params.flag("retrying") || page.lacksErrorText() {
		page.Returning = findRetrying(rc, page.Source, &status.Policy)
	}
	page.addSuspects(rc)
	page.offerParkInPlace(rc)
	slices.SortStableFunc(page.Partitions, func(a, b queuestate.Partition) int { return cmp.Compare(b.WaitSeconds, a.WaitSeconds) })
	return nil
}

// addIncidents picks this queue's incidents from all. The incident that is the queue's state gives only its evidence,
// since the page shows the state anyway.
func (page *queuePage) addIncidents(all []incident.Incident) {
	for _, inc := range all {
		if inc.OfGroup() || !slices.Contains(inc.Sources, page.Source) { // a group of failed messages has its own card
			continue
		}
		if inc.OfConsumer() { // it is the queue's state
			page.Evidence = slices.Clone(inc.Evidence)
		} else {
			page.Incidents = append(page.Incidents, inc)
		}
	}
	page.Evidence = slices.DeleteFunc(page.Evidence, func(text string) bool {
		return slices.ContainsFunc(page.Incidents, func(inc incident.Incident) bool { return inc.Text == text })
	})
}

// This section puts the doctor's report about one queue on that queue's page.

// reportOn returns what the doctor's last poll says about a queue.
func reportOn(queue incident.Source, doctorPolls []Look) findings.QueueReport {
	i := slices.IndexFunc(doctorPolls, func(poll Look) bool { return poll.Broker == queue.Broker })
	switch {
	case i >= 0 && doctorPolls[i].Err != nil: // do not show an older poll as if it were current
		return findings.Unchecked("the doctor's last poll has failed: " + doctorPolls[i].Err.Error())
	case i < 0 || doctorPolls[i].Facts == nil:
		return findings.Unchecked("the doctor has not examined this broker yet")
	}
	return findings.ForQueue(doctorPolls[i].Facts, doctorPolls[i].Report, doctorPolls[i].VHost, queue.Queue)
}

// dropRepeatedFindings removes findings from Evidence and Incidents if Doctor has them in full. Those two have a short
// form, which begins with the finding's id.
func (page *queuePage) dropRepeatedFindings() {
	if page.Doctor == nil {
		return
	}
	isRepeated := func(text string) bool {
		return slices.ContainsFunc(page.Doctor.Findings, func(f doctor.Finding) bool { return strings.HasPrefix(text, f.ID) })
	}
	page.Evidence = slices.DeleteFunc(page.Evidence, isRepeated)
	page.Incidents = slices.DeleteFunc(page.Incidents, func(inc incident.Incident) bool { return inc.Kind == incident.Finding && isRepeated(inc.Text) })
}

// shownFinding is a finding as the queue's page shows it.
type shownFinding struct {
	doctor.Finding
	Headline string
	IsWorst  bool // the page shows its details at once
}

// DoctorFindings returns the findings of the page's report, the worst first.
func (page queuePage) DoctorFindings() (all []shownFinding) {
	if page.Doctor == nil {
		return nil
	}
	for i, f := range page.Doctor.Findings {
		all = append(all, shownFinding{Finding: f, Headline: findings.Headline(f, page.Queue), IsWorst: i == 0 && page.Doctor.Worst() != nil})
	}
	return all
}

// HiddenReportNote tells a user who sees only some queues that the report is left out. It is empty for those who get the
// report.
func (page queuePage) HiddenReportNote() string {
	if page.Doctor != nil {
		return ""
	}
	return findings.HiddenFromTeams
}

// LeadsWithConsumers is true if the queue's consumers may explain its state, so that the page lists them at its top.
// Otherwise they are among its details.
func (page queuePage) LeadsWithConsumers() bool {
	if page.Doctor == nil {
		return false
	}
	return page.Doctor.Worst() != nil || len(page.Doctor.Lagging) > 0 || page.WaitIsProblem()
}

// An operator can steer a queue: pause its consumers, limit their rate, or say how its alarms should behave. The
// console only writes these controls to the store. A consumer gets them in the answer to its next report: see
// api_report.go.

// steerQueue returns the handler for one action on a queue's controls.
func steerQueue(action queuestate.Action) func(*requestContext) (actionResult, error) {
	return func(rc *requestContext) (actionResult, error) {
		source := rc.params.source()
		change, err := readChange(rc, action)
		if err != nil {
			return actionResult{}, err
		}
		i := slices.IndexFunc(rc.Brokers, func(b Broker) bool { return b.Name == source.Broker })
		// During a pause the backlog grows and ages. The store checks that against the queue's limits, such as a TTL.
		if action == queuestate.Pause && i >= 0 && rc.canOperate(source.Broker, source.Queue) {
			ctx, cancel := context.WithTimeout(rc.ctx, brokerTimeout)
			defer cancel()
			change.Limits = queues.GatherForPause(ctx, rc.Brokers[i].Driver, rc.Brokers[i].Rules, source.Queue)
		}
		warnings, err := rc.scopedStore.SourceQueues().Steer(rc.ctx, source, change)
		if err != nil {
			return actionResult{}, err
		}
		// Refresh the cached controls, so that the next consumer that reports gets the change. The change is
		// stored, so an error here does not fail the request.
		const maxAge = 0
		_, _ = rc.reports.currentDirectory(rc.ctx, maxAge)
		return actionResult{Location: source.Link(), Warnings: warnings}, nil
	}
}

// readChange reads the parameters of an action.
func readChange(rc *requestContext, action queuestate.Action) (c queuestate.Change, err error) {
	p := &rc.params
	// DefaultPassBrake is the default duration both for suspending the brake, which pauses a failing consumer, and for
	// snoozing an alarm.
	c = queuestate.Change{Action: action, By: rc.whoAndWhy().By, Why: rc.whoAndWhy().Why, Rate: p.rate(), For: queuestate.DefaultPassBrake}
	hasDuration := strings.TrimSpace(p.text("duration")) != ""
	if hasDuration {
		c.For = parseParam(p, "duration", "a time such as 30m", timetext.Duration)
	}
	for _, state := range p.form["state"] {
		c.States = append(c.States, queuestate.State(state))
	}
	c.Accepted, err = queues.ParseCodes(p.form["accept_risk"])
	switch {
	case err != nil:
		return c, httpErrorf(http.StatusBadRequest, "%v", err)
	case action == queuestate.Limit && p.text("rate") == "":
		return c, httpErrorf(http.StatusBadRequest, "give a rate, or 0 for no limit")
	case action == queuestate.MaxWait && !hasDuration:
		return c, httpErrorf(http.StatusBadRequest, "give a duration such as 30m, or 0s to learn the limit anew")
	case rc.isTemporary():
		return c, httpErrorf(http.StatusConflict, "a temporary console cannot steer queues: use holdfast serve")
	}
	return c, p.err
}

// pauseQuestion asks a person to accept the risks of a pause.
type pauseQuestion struct {
	incident.Source
	Why   string
	Risks []queues.Risk
}

// askAboutPause shows a pause that was refused for its risks as a page on which the user can accept them. It reports
// whether it has written that page. It does nothing for other errors, or for the API.
func askAboutPause(rc *requestContext, err error) bool {
	refused, isRisky := errors.AsType[*queuestate.RiskError](err)
	if !isRisky || rc.isAPI {
		return false
	}
	question := pauseQuestion{Source: rc.params.source(), Why: rc.params.text("why"), Risks: refused.Risks}
	renderErr := rc.render(http.StatusConflict, "pause", question)
	return renderErr == nil
}
