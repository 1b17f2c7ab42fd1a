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
	"github.com/holdfast-mq/holdfast/internal/incident"
	"github.com/holdfast-mq/holdfast/internal/operations/findings"
	"github.com/holdfast-mq/holdfast/internal/operations/parking"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// showObstaclesFor is how long after a resume the page says what else stops the queue.
const showObstaclesFor = 5 * time.Minute

type queuePage struct {
	queuestate.Detail

	// Failed is how many of its messages the store has for a person. AllFailed is the number that all pages show.
	Failed    int64 `json:"failed"`
	AllFailed int64 `json:"all_failed"`

	// Incidents are those beside its state, such as the doctor's findings.
	Incidents []incident.Incident `json:"incidents,omitempty"`

	// Evidence has the findings that explain its state, unless Incidents has them.
	Evidence []string `json:"evidence,omitempty"`

	// Doctor has its consumers, and the findings in full. They may name other queues, so only those who see all get it.
	Doctor *findings.QueueReport `json:"doctor,omitempty"`

	Errors      queueErrors       `json:"-"`
	Plans       []planPage        `json:"-"`
	Hold        holdStatus        `json:"-"`
	Returning   *retryingMessages `json:"-"`
	Resumed     int64             `json:"-"` // held messages, by the person, a moment ago
	JustResumed bool              `json:"-"`
	OnlyWatches bool              `json:"-"`
	Chart       *historyChart     `json:"-"`
	Hours       int64             `json:"-"`
	MayOperate  bool              `json:"-"`
	CanPark     bool              `json:"-"`
	Suspects    parking.Report    `json:"-"`
}

// LeadsWithFailures is true if its failed messages are the worst thing about the queue.
func (page queuePage) LeadsWithFailures() bool {
	return page.AllFailed > 0 && (page.State == queuestate.Failing || !needsPerson(&page.Status) && page.State != queuestate.Paused)
}

// IsRepaired is true if only the memory of its dead letters keeps the queue failing, and a replay has mended those since.
func (page queuePage) IsRepaired() bool {
	isEmpty := page.AllFailed == 0 && !page.FailedAtLeast
	if !isEmpty || page.State != queuestate.Failing || !page.NewDeadLetters || len(page.Plans) == 0 {
		return false
	}
	return page.Plans[0].Tone() == "good" && page.Plans[0].Plan.MadeAt.After(page.FailedParts.LastNewAt)
}

// CountsFailedMessages is true if its Reason would only repeat a part of their number.
func (page queuePage) CountsFailedMessages() bool { return countsFailedMessages(&page.Status) }

// HasReplicaInTrouble is true if the replicas differ, so that a person should look at each.
func (page queuePage) HasReplicaInTrouble() bool {
	return slices.ContainsFunc(page.Replicas, func(r queuestate.Replica) bool { return r.Silent || r.Label() != page.Replicas[0].Label() })
}

// HasUrgentError is true if the queue fails now, or did so within a day.
func (page queuePage) HasUrgentError() bool {
	return page.Due || slices.ContainsFunc(page.Errors.Cards, errorCard.IsUrgent)
}

// Waits is true if the queue's trouble is the wait of its messages.
func (page queuePage) Waits() bool {
	return looksUnwell(&page.Status) && page.State != queuestate.Failing
}

// NeedsPerson reports whether its state gets advice.
func (page queuePage) NeedsPerson() bool { return needsPerson(&page.Status) }

// LooksUnwell reports whether its state is an incident, or may become one.
func (page queuePage) LooksUnwell() bool { return looksUnwell(&page.Status) }

// Mutes reports whether a state is not announced.
func (page queuePage) Mutes(s queuestate.State) bool { return slices.Contains(page.Control.Muted, s) }

func (p *params) source() incident.Source {
	return incident.Source{Broker: p.text("broker"), Queue: p.text("queue")}
}

func showQueue(rc *requestContext) (page queuePage, err error) {
	in := rc.params.source()
	page.Hours = min(cmp.Or(rc.params.number("hours"), 1), int64(queuestate.HistoryLength.Hours()))
	length := time.Duration(page.Hours) * time.Hour
	status, err := rc.scopedStore.Status(rc.ctx)
	if err != nil {
		return page, err
	}
	if !rc.isAPI {
		if page.Plans, err = rc.recentPlans(status.At, sendsTo(in)); err != nil {
			return page, err
		}
	}
	polled := rc.poller.queues(status.Backlogs, rc.scopedStore)
	seen := rc.poller.survey(polled)
	page.Detail, err = rc.scopedStore.SourceQueues().Detail(rc.ctx, seen, in, length)
	if err != nil {
		return page, err
	}
	rc.withdrawGoodState(&page.Status)
	page.Warnings = append(rc.cannotWriteWarnings(), page.Warnings...)
	for _, b := range status.Backlogs {
		if b.Broker == in.Broker && (b.Queue == in.Queue || slices.Contains(rc.copiedDeadLetterQueues(&page.Status), b.Place)) {
			page.Failed += b.Waiting
		}
	}
	rc.keptMessages(status.Backlogs).Count(&page.Status)
	page.AllFailed = page.Status.Failed
	rc.poller.noteHolding(&page.Status)
	page.MayOperate = rc.canOperate(in.Broker, in.Queue)
	page.JustResumed = !page.Control.Paused() && status.At.Sub(page.Control.ResumedAt) < showObstaclesFor
	page.OnlyWatches = rc.poller.onlyWatches()
	overview, err := rc.scopedStore.SourceQueues().Overview(rc.ctx, seen, in.Queue)
	page.addIncidents(overview.Incidents)
	if rc.scopedStore.Whole() {
		page.Doctor = new(reportOn(in, rc.poller.doctorPolls()))
	}
	if err != nil || rc.isAPI {
		return page, err
	}
	own := unknownQueue(queueKey{in.Broker, in.Queue})
	if i := slices.IndexFunc(polled, func(q queueStatus) bool { return q.source() == in }); i >= 0 {
		own = polled[i]
	}
	err = page.addForPeople(rc, &status, own, length)
	return page, err
}

// addForPeople adds what the API leaves out.
func (page *queuePage) addForPeople(rc *requestContext, status *failures.Status, own queueStatus, length time.Duration) error {
	if own.AnsweredAt.IsZero() {
		own.Ready = page.Backlog
	}
	page.Hold = own.Hold
	page.dropRepeatedFindings()
	page.Resumed = rc.params.number("resumed")
	pauses, err := loadPauses(rc, &page.Status, timeSpan{status.At.Add(-length), status.At})
	if err != nil {
		return err
	}
	page.Chart = newHistoryChart(&page.Detail, pauses, status.At, length)
	page.Chart.choose(rc.params.text("chart"), page.Waits())
	if err := page.addErrors(rc, status, own); err != nil {
		return err
	}
	if rc.params.flag("retrying") || page.lacksErrorText() {
		page.Returning = findRetrying(rc, page.Source, &status.Policy)
	}
	page.addSuspects(rc)
	slices.SortStableFunc(page.Partitions, func(a, b queuestate.Partition) int { return cmp.Compare(b.WaitSeconds, a.WaitSeconds) })
	return nil
}

func steerQueue(action queuestate.Action) func(*requestContext) (actionResult, error) {
	return func(rc *requestContext) (actionResult, error) {
		in := rc.params.source()
		change, err := readChange(rc, action)
		if err != nil {
			return actionResult{}, err
		}
		i := slices.IndexFunc(rc.Brokers, func(b Broker) bool { return b.Name == in.Broker })
		if action == queuestate.Pause && i >= 0 && rc.canOperate(in.Broker, in.Queue) {
			ctx, cancel := context.WithTimeout(rc.ctx, pollTimeout)
			defer cancel()
			change.Limits = queues.GatherForPause(ctx, rc.Brokers[i].Driver, rc.Brokers[i].Rules, in.Queue)
		}
		warnings, err := rc.scopedStore.SourceQueues().Steer(rc.ctx, in, change)
		if err != nil {
			return actionResult{}, err
		}
		_, _ = rc.reports.currentDirectory(rc.ctx, 0) // so that the next report hears of it
		return actionResult{Location: in.Link(), Warnings: warnings}, nil
	}
}

func readChange(rc *requestContext, action queuestate.Action) (c queuestate.Change, err error) {
	p := &rc.params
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

// askAboutPause reports whether it has shown err as that question.
func askAboutPause(rc *requestContext, err error) bool {
	refused, is := errors.AsType[*queuestate.RiskError](err)
	if !is || rc.isAPI {
		return false
	}
	return rc.render(http.StatusConflict, "pause", pauseQuestion{Source: rc.params.source(), Why: rc.params.text("why"), Risks: refused.Risks}) == nil
}
