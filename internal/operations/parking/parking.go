// Package parking names the messages that block another client's consumer, and parks them by hand. The command and the
// console both use it.
package parking

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/internal/queues"
)

const (
	// DefaultObserve is a little more than RabbitMQ's interval for statistics, and Kafka's for commits.
	DefaultObserve = 6 * time.Second

	// stopWait is short enough for a request through a proxy. The caller repeats its request.
	stopWait = 20 * time.Second

	// stopPoll catches the moment between a crash and a restart.
	stopPoll = 100 * time.Millisecond
)

// PreventionPage is the page of the manual with the settings that prevent the next loop.
const PreventionPage = "consume/keep-your-library.md"

// Request says what a person wants.
type Request struct {
	Queue       string
	IDs         []string // of suspects, or any others; a preview needs none
	Observe     time.Duration
	SideEffects bool

	// MessageIDs and Filter select as in the other commands. A preview turns them into the IDs for the move.
	MessageIDs []string
	Filter     string

	// Wait makes it wait for consumers that must stop: for Patience, or else for some seconds.
	Wait     bool
	Patience time.Duration

	// Limit is how many messages the preview had. 0 is the number of IDs.
	Limit int

	failures.Act
}

// Parker works on one broker.
type Parker struct {
	Checker *moves.Checker

	// Show returns a message as this person may see it. If it is nil, a report has no content.
	Show func(*broker.Stored) *broker.Stored

	// SelectsShown applies a selection to that view, because a match would give hidden values away.
	SelectsShown bool

	// Audit is called before and after the move, and may be nil.
	Audit func(context.Context, failures.Event) error
}

type driver interface {
	queues.SuspectFinder
	broker.Places
}

// Supports reports whether a broker's driver can park by hand.
func Supports(b any) bool {
	_, can := b.(driver)
	return can
}

// Look is for a command or a page that has another job. Its report is empty unless something suggests a loop.
func (p Parker) Look(ctx context.Context, queue string, observe time.Duration) Report {
	found, err := p.find(ctx, queues.Search{Queue: queue, Observe: observe, Unasked: true})
	switch {
	case errors.Is(err, broker.ErrUnsupported), errors.Is(err, broker.ErrMissing), errors.Is(err, broker.ErrConfig):
		return Report{Queue: queue}
	case err != nil:
		return Report{Queue: queue, Doubts: []string{"could not look for a message that blocks it: " + err.Error()}}
	}
	return p.report(queue, found)
}

// Preview makes the search and the checks of [Parker.Park], and moves nothing.
func (p Parker) Preview(ctx context.Context, r Request) (Report, error) {
	return inReadSession(ctx, func(ctx context.Context) (Report, error) {
		report, _, err := p.prepare(ctx, r, false)
		return report, err
	})
}

// inReadSession joins the read session of a command, or begins one for a request to the console.
func inReadSession(ctx context.Context, do func(context.Context) (Report, error)) (Report, error) {
	if readcost.SessionOf(ctx) != nil {
		return do(ctx)
	}
	ctx = readcost.WithSession(ctx)
	end := readcost.Begin(ctx, true)
	report, err := do(ctx)
	outlooks, unfinished := end()
	report.Warnings = append(report.Warnings, outlooks...)
	return report, errors.Join(err, unfinished)
}

// Park moves nothing if its report has MustStop or a refusal.
func (p Parker) Park(ctx context.Context, r Request) (Report, error) {
	if len(r.IDs) == 0 {
		return Report{}, fmt.Errorf("%w: name the messages to park", broker.ErrConfig)
	}
	return inReadSession(ctx, func(ctx context.Context) (Report, error) { return p.park(ctx, r) })
}

func (p Parker) park(ctx context.Context, r Request) (Report, error) {
	report, found, err := p.prepare(ctx, r, true)
	if limit := cmp.Or(r.Limit, len(r.IDs)); report.Count > limit {
		report.refuse(fmt.Sprintf("this would park %s, and the preview had %d", textfmt.Count(report.Count, "message"), limit))
	}
	if err != nil || report.Count == 0 || report.MustStop {
		return report, err
	}
	if err := p.audit(ctx, "park started", report, report.Count); err != nil {
		return report, err
	}
	report.ParkedAt = time.Now().UTC()
	report.Parked, err = found.Park(ctx, r.captureOf)
	return report, errors.Join(err, p.audit(ctx, "parked by hand", report, report.Parked))
}

func (p Parker) audit(ctx context.Context, action string, r Report, count int) error {
	if p.Audit == nil || count == 0 {
		return nil
	}
	return p.Audit(ctx, failures.Event{Action: action, Queue: r.Queue, Count: int64(count), Detail: broker.CutText(strings.Join(r.IDs, ", "), 500)})
}

func (p Parker) find(ctx context.Context, search queues.Search) (*queues.Suspects, error) {
	d, can := p.Checker.Driver.(driver)
	if !can {
		return nil, fmt.Errorf("%w: parking by hand works on RabbitMQ, Kafka and JetStream. "+
			"Elsewhere, give the queue a dead-letter queue and a delivery limit, so that the broker sets the message aside: docs/%s", broker.ErrUnsupported, PreventionPage)
	}
	if p.Checker.Rules == nil {
		p.Checker.Rules = func(context.Context, string) queues.Rules {
			return queues.Rules{Unknown: "no way to look them up is configured"}
		}
	}
	search.Rules = p.Checker.Rules
	return d.FindSuspects(ctx, search)
}

func (p Parker) prepare(ctx context.Context, r Request, parks bool) (Report, *queues.Suspects, error) {
	report, found, err := p.findAndCheck(ctx, r, parks)
	if err != nil || !r.Wait || !report.MustStop {
		return report, found, err
	}
	for began := time.Now(); time.Since(began) < cmp.Or(r.Patience, stopWait) && wait.Sleep(ctx, stopPoll); {
		if stopped, err := found.Stopped(ctx); err != nil {
			return report, found, err
		} else if stopped {
			return p.findAndCheck(ctx, r, parks)
		}
	}
	return report, found, ctx.Err()
}

func (p Parker) findAndCheck(ctx context.Context, r Request, parks bool) (Report, *queues.Suspects, error) {
	selector, err := p.newSelector(r)
	if err != nil {
		return Report{}, nil, err
	}
	search := queues.Search{Queue: r.Queue, Selection: selector.Selection, Observe: r.Observe, SideEffects: r.SideEffects, Parks: parks}
	found, err := p.find(ctx, search)
	if err != nil {
		return Report{}, nil, err
	}
	report := p.report(search.Queue, found)
	report.Doubts = append(report.Doubts, selector.doubts()...)
	if report.Count == 0 && !report.MustStop {
		return report, found, nil
	}
	report.To, _ = p.Checker.Driver.(driver).ParkedPlace(search.Queue)
	risks, err := p.Checker.CheckPark(ctx, search.Queue, report.To, found)
	for _, risk := range risks {
		if risk.Level == queues.Refuse {
			report.refuse(risk.Code.Refusef("%s", describeRisk(risk)))
		} else if risk.Level > queues.Info {
			report.Warnings = append(report.Warnings, describeRisk(risk))
		}
	}
	return report, found, err
}

const culpritError = "parked by hand because its consumer did not get past it"

// CulpritGroup is the id of the group of all messages that are parked by hand for their own sake.
func CulpritGroup() string { return fingerprint.ID(culpritError) }

// captureOf gives the records that were only in the way groups of their own.
func (r Request) captureOf(m queues.Suspect) *broker.Capture {
	c := m.History(broker.Target{Queue: r.Queue})
	c.Reason = broker.ReasonVerdict
	c.Type = queues.ParkedByHandType
	c.Error = cmp.Or(m.DisplacedError, culpritError)
	c.ErrorSHA256 = ""
	c.Cause = queues.CauseOfParking(m.ID, r.By, r.Why)
	c.FailedAt = time.Now()
	c.FirstFailedAt = cmp.Or(c.FirstFailedAt, c.FailedAt)
	c.FirstError = cmp.Or(c.FirstError, c.Error)
	c.Failures++
	return c
}
