package console

import (
	"cmp"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/operations/findings"
	"github.com/holdfast-mq/holdfast/internal/operations/parking"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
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
}

// LeadsWithFailures is true if its failed messages are the worst thing about the queue.
func (page queuePage) LeadsWithFailures() bool {
	if page.AllFailed <= 0 {
		return false
	}
	hasUrgentState := needsPerson(&page.Status) || page.State == queuestate.Paused
	return page.State == queuestate.Failing || !hasUrgentState
}

// IsRepaired reports whether a successful replay has taken all the queue's dead letters, although its state is still
// "failing". That state lasts for some minutes after the last new dead letter.
func (page queuePage) IsRepaired() bool {
	isEmpty := page.AllFailed == 0 && !page.FailedAtLeast
	failsByDeadLetters := page.State == queuestate.Failing && page.NewDeadLetters
	if !isEmpty || !failsByDeadLetters || len(page.Plans) == 0 {
		return false
	}
	newest := page.Plans[0] // its tone is "good" once all its messages are done
	return newest.Tone() == "good" && newest.Plan.MadeAt.After(page.FailedParts.LastNewAt)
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

// NeedsPerson reports whether somebody should act on its state now.
func (page queuePage) NeedsPerson() bool { return needsPerson(&page.Status) }

// LooksUnwell reports whether its state is an incident, or may become one.
func (page queuePage) LooksUnwell() bool { return looksUnwell(&page.Status) }

// Mutes reports whether somebody has declared a state normal for this queue, so that it raises no alarm.
func (page queuePage) Mutes(s queuestate.State) bool { return slices.Contains(page.Control.Muted, s) }

func showQueue(rc *requestContext) (page queuePage, err error) {
	source := rc.params.source()
	page.Hours = min(cmp.Or(rc.params.number("hours"), 1), int64(queuestate.HistoryLength.Hours()))
	chartLength := time.Duration(page.Hours) * time.Hour
	status, err := rc.scopedStore.Status(rc.ctx)
	if err != nil {
		return page, err
	}
	if !rc.isAPI {
		if page.Plans, err = rc.recentPlans(status.At, sendsTo(source)); err != nil {
			return page, err
		}
	}
	polled := rc.poller.queues(status.Backlogs, rc.scopedStore)
	survey := rc.poller.survey(polled)
	page.Detail, err = rc.scopedStore.SourceQueues().Detail(rc.ctx, survey, source, chartLength)
	if err != nil {
		return page, err
	}
	rc.withdrawGoodState(&page.Status)
	page.Warnings = append(rc.cannotWriteWarnings(), page.Warnings...)
	page.Failed = countStored(rc, &page.Status, source, status.Backlogs)
	rc.failedInStore(status.Backlogs).Count(&page.Status) // updates Status.Failed, which may be older than a replay
	page.AllFailed = page.Status.Failed
	rc.poller.noteHolding(&page.Status)
	page.MayOperate = rc.canOperate(source.Broker, source.Queue)
	page.JustResumed = !page.Control.Paused() && status.At.Sub(page.Control.ResumedAt) < showObstaclesFor
	page.OnlyWatches = rc.poller.onlyWatches()
	overview, err := rc.scopedStore.SourceQueues().Overview(rc.ctx, survey, source.Queue)
	page.addIncidents(overview.Incidents)
	if rc.scopedStore.Whole() {
		page.Doctor = new(reportOn(source, rc.poller.doctorPolls()))
	}
	if err != nil || rc.isAPI {
		return page, err
	}
	polledQueue := unknownQueue(queueKey{source.Broker, source.Queue})
	if i := slices.IndexFunc(polled, func(q queueStatus) bool { return q.source() == source }); i >= 0 {
		polledQueue = polled[i]
	}
	err = page.addHTMLOnlyFields(rc, &status, polledQueue, chartLength)
	return page, err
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

// addHTMLOnlyFields adds what the API leaves out. polledQueue is what this console has heard from the broker, and
// length is the time that the chart covers.
func (page *queuePage) addHTMLOnlyFields(rc *requestContext, status *failures.Status, polledQueue queueStatus, length time.Duration) error {
	if polledQueue.AnsweredAt.IsZero() { // use the backlog that serve has stored
		polledQueue.Ready = page.Backlog
	}
	page.Hold = polledQueue.Hold
	page.dropRepeatedFindings()
	page.Resumed = rc.params.number("resumed")
	pauses, err := loadPauses(rc, &page.Status, timeSpan{status.At.Add(-length), status.At})
	if err != nil {
		return err
	}
	page.Chart = newHistoryChart(&page.Detail, pauses, status.At, length)
	page.Chart.choose(rc.params.text("chart"), page.WaitIsProblem())
	if err := page.addErrors(rc, status, polledQueue); err != nil {
		return err
	}
	if rc.params.flag("retrying") || page.lacksErrorText() {
		page.Returning = findRetrying(rc, page.Source, &status.Policy)
	}
	page.addSuspects(rc)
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
