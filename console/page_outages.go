package console

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/doctor"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/operations/advice"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// When a service is at fault, as in an outage or after a bad deploy, its consumer holds the failing messages: they wait
// on the broker, and are tried again later. This page lists the queues with held messages, and the queues whose work
// has stopped for another reason.

// outage is the held messages with one error, in any number of queues.
type outage struct {
	Title  string        `json:"title"`
	Held   int64         `json:"held"`
	Since  time.Time     `json:"since,omitzero"` // when the first of them failed, if that is known
	Queues []queueStatus `json:"queues"`
	Advice advice.Advice `json:"advice"`
}

// groupOutages groups the queues that have held messages by their error.
func groupOutages(queues []queueStatus, now time.Time) (all []outage) {
	for _, q := range queues {
		if q.Hold.Held == 0 {
			continue
		}
		title := cmp.Or(q.Hold.Error, "held messages of "+q.Name)
		i := slices.IndexFunc(all, func(o outage) bool {
			return o.Title == title || q.Hold.Error != "" && fingerprint.ID(o.Title) == fingerprint.ID(title)
		})
		if i < 0 {
			i = len(all)
			all = append(all, outage{Title: title})
		}
		o := &all[i]
		o.Held = o.Held + q.Hold.Held
		o.Queues = append(o.Queues, q)
		if since := q.Hold.Since; o.Since.IsZero() || !since.IsZero() && since.Before(o.Since) {
			o.Since = since
		}
	}
	for i := range all {
		all[i].Advice = advice.ForOutage(all[i].Held, adviceQueues(all[i].Queues), now)
	}
	return all
}

type outagesPage struct {
	Outages []outage `json:"outages"`
	Held    int64    `json:"held"`

	// Idle are the queues that have messages and no consumer, and Unseen those about which their broker does not answer.
	Idle   []queueStatus `json:"idle"`
	Unseen []queueStatus `json:"unseen"`

	// Braked are the queues whose consumer has paused itself, because most messages fail.
	Braked []queueStatus `json:"braked,omitempty"`

	// Retrying is how many messages wait in delay queues.
	Retrying int64 `json:"retrying,omitempty"`

	// Uncounted is the number of queues whose held messages could not be counted, or not yet.
	Uncounted int `json:"uncounted,omitempty"`

	Warnings []string `json:"warnings,omitempty"`

	List    queueList `json:"-"` // the queues for which hasOutage is true
	Watched int       `json:"-"` // how many queues have a known backlog
}

// hasOutage reports whether the page of outages lists the queue.
func (q queueStatus) hasOutage() bool {
	return q.Hold.Held > 0 || q.BrakedBy != "" || q.Trouble != "" || q.stalled()
}

func showOutages(rc *requestContext) (page outagesPage, err error) {
	s, status, err := rc.loadSnapshot()
	if err != nil {
		return page, err
	}
	// A notification about a paused consumer links here, and the brokers may not have answered yet. The stored states
	// already know of the pause.
	if _, err := s.loadStates(rc); err != nil {
		return page, err
	}
	page = outagesPage{Outages: groupOutages(s.queues, status.At), Retrying: s.countRetrying(rc), Warnings: staleWarnings(s.queues)}
	for _, q := range s.queues {
		page.Held += q.Hold.Held
		if q.Ready >= 0 {
			page.Watched++
		}
		if q.Status != nil && q.Status.FailedParts.InHold.FailedAtLeast {
			page.Uncounted++
		}
		if q.BrakedBy != "" {
			page.Braked = append(page.Braked, q)
		}
		if q.Trouble != "" {
			page.Unseen = append(page.Unseen, q)
		} else if q.stalled() {
			page.Idle = append(page.Idle, q)
		}
	}
	page.List = newQueueList(&rc.params, slices.DeleteFunc(slices.Clone(s.queues), func(q queueStatus) bool { return !q.hasOutage() }))
	return page, nil
}

// linkAfterResume leads to the queue's page, which then says how many messages were resumed.
func linkAfterResume(rc *requestContext, resumed int) string {
	return fmt.Sprint(rc.params.source().Link(), "&resumed=", resumed)
}

// countRetrying counts the messages that wait in delay queues. The queues' states only cover what a server watches, so
// it takes the doctor's count if that is higher.
func (s *snapshot) countRetrying(rc *requestContext) (n int64) {
	for _, q := range s.queues {
		if q.Status != nil {
			n += max(q.Status.Retrying, 0)
		}
	}
	return max(n, rc.countDelayed())
}

// countDelayed counts the messages in the delay queues that the doctor has seen. That works only on RabbitMQ. The count
// is not by source queue, so it is 0 for a user who sees only some queues.
func (rc *requestContext) countDelayed() (n int64) {
	for _, doctorPoll := range rc.poller.doctorPolls() {
		if doctorPoll.Facts == nil || doctorPoll.Facts.RabbitMQ == nil || !rc.scopedStore.Whole() {
			continue
		}
		for i := range doctorPoll.Facts.RabbitMQ.Queues {
			if q := &doctorPoll.Facts.RabbitMQ.Queues[i]; q.VHost == doctorPoll.VHost && doctorPoll.Facts.RoleOf(q) == doctor.RoleRung {
				n += q.Messages
			}
		}
	}
	return n
}

// resumeHold finds the queue that the request names, and resumes its held messages. The queue must be a known source
// queue, or one whose state has held messages.
func resumeHold(rc *requestContext) (actionResult, error) {
	name := rc.params.text("queue")
	i := slices.IndexFunc(rc.Brokers, func(b Broker) bool {
		_, hasHeld := rc.poller.holding.Load(queueKey{b.Name, name})
		return b.Name == rc.params.text("broker") && (hasHeld || slices.Contains(b.sources(), name))
	})
	if i < 0 || !rc.canOperate(rc.params.text("broker"), name) {
		return actionResult{}, httpErrorf(http.StatusNotFound, "you have no queue %.60q on the broker %.60q", name, rc.params.text("broker"))
	}
	return resumeOn(rc, rc.Brokers[i], name)
}

// resumeOn moves the messages in the hold queue of the source queue name back into that queue.
func resumeOn(rc *requestContext, b Broker, name string) (actionResult, error) {
	driver := b.Driver
	holdQueue := triage.Place{Queue: driver.HoldPlace(name)}
	holds := contents.HoldsOf(driver)
	// Other readers of the hold in this process would hide messages from the move.
	unlock, err := holds.LockToMove(rc.ctx, holdQueue.Queue)
	if err != nil {
		return actionResult{}, err
	}
	defer unlock()
	// busy says that another reader still has some of the messages, which the depth leaves out.
	hold, busy, err := holds.Inspect(rc.ctx, holdQueue.Queue)
	depth := hold.Depth
	switch cost := hold.Cost(rc.ctx, readcost.OwnQueue); {
	case err != nil:
		return actionResult{}, httpErrorf(http.StatusBadGateway, "nothing was resumed: %v", err)
	case cost.Level == readcost.Costs: // as where the broker counts each read as a delivery
		return actionResult{}, httpErrorf(http.StatusConflict, "nothing was resumed, because it has a side effect: %s. To accept that: holdfast resume --allow-side-effects %s",
			cost.Warning(), textfmt.ShellOperands(name))
	case depth.Empty() && busy:
		return actionResult{}, httpErrorf(http.StatusConflict, "nothing was resumed: %s. Try again", moves.HoldWasChanging)
	case depth.Empty():
		return actionResult{Location: linkAfterResume(rc, 0)}, nil
	}
	var warnings []string
	if busy {
		warnings = append(warnings, "some messages may still be held: "+moves.HoldWasChanging)
	}
	checker, err := checkResume(rc, b, name, depth, func(r queues.Risk) { warnings = append(warnings, r.Text()) })
	if err != nil {
		return actionResult{}, err
	}
	started := failures.Event{Action: "resume started", Broker: b.Name, Queue: name, Count: int64(depth.Messages), Detail: strings.Join(warnings, "; ")}
	if err := rc.scopedStore.Record(rc.ctx, started, rc.whoAndWhy()); err != nil {
		return actionResult{}, err
	}
	// The cached counts and errors of the hold are about to become wrong.
	defer rc.poller.invalidate()
	defer rc.heldReads.forget()
	outcome, err := checker.Resume(rc.ctx, driver, holdQueue, name, triage.Bounds{Window: triage.WindowOf(depth)})
	if err != nil || isIncomplete(outcome) {
		return actionResult{}, resumeError(fmt.Sprintf("resumed %d of %d messages; the others return when their hold ends", outcome.Moved, depth.Messages), name, err)
	}
	return actionResult{Location: linkAfterResume(rc, outcome.Moved), Count: int64(outcome.Moved), Warnings: warnings}, nil
}

// isIncomplete reports whether a resume may have left messages in the hold.
func isIncomplete(o triage.Outcome) bool { return o.Failed+o.Refused+o.Gone > 0 || o.Incomplete != "" }

// checkResume returns the checker through which the messages must be moved, or an error if it refuses the move.
// Pressing the button counts as a yes to its warnings, but does not override a refusal.
func checkResume(rc *requestContext, b Broker, queue string, held broker.Depth, warn func(queues.Risk)) (*moves.Checker, error) {
	accepted, err := queues.ParseCodes(rc.params.form["accept_risk"])
	if err != nil {
		return nil, httpErrorf(http.StatusBadRequest, "%v", err)
	}
	checker := moves.New(moves.Config{Move: queues.Move{Kind: queues.Resume, Ours: true, Accepted: accepted}, Driver: b.Driver, Rules: b.Rules, Yes: true, Warn: warn})
	if err := checker.Expect(rc.ctx, queue, held.Messages); err != nil {
		return nil, resumeError("nothing was resumed", queue, err)
	}
	return checker, nil
}

// resumeError words a resume that was refused or is incomplete. result says what was done, and err may be nil.
func resumeError(result, queue string, err error) error {
	switch refused, isRefusal := errors.AsType[*moves.RefusedError](err); {
	case isRefusal && refused.Code.Acceptable():
		return httpErrorf(http.StatusConflict, "%s: %v. To accept that risk: holdfast resume --accept-risk %s %s", result, err, refused.Code, textfmt.ShellOperands(queue))
	case isRefusal:
		return httpErrorf(http.StatusConflict, "%s: %v", result, err)
	case err != nil:
		return httpErrorf(http.StatusBadGateway, "%s: %v", result, err)
	}
	return httpErrorf(http.StatusBadGateway, "%s", result)
}
