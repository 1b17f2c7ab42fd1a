package engine

import (
	"context"
	cryptorand "crypto/rand"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/consumer/condition"
	"github.com/holdfast-mq/holdfast/internal/consumer/defaults"
	"github.com/holdfast-mq/holdfast/internal/consumer/errortext"
	"github.com/holdfast-mq/holdfast/internal/consumer/report"
)

// A consumer can report to serve. It posts its state at intervals, and each answer carries an operator's settings: a
// pause, a rate limit, or a time without the brake.

// serveLink is a consumer's state for its reports.
type serveLink struct {
	client   *report.Client  // nil if the consumer does not report
	failures report.Failures // counts the failed attempts for the reports
	applied  atomic.Int64    // the version of the operator's settings that are in force

	warnedOfPauseOnly atomic.Bool
}

// startReports sends the first report, and then goes on reporting in the background.
//
// With ServeConfig.Required, the consumer starts paused, but attaches to its queue even if serve has not answered.
// Otherwise each could wait for the other: serve may learn that the queue exists only from its parked queue (for failed
// messages), and attaching is what declares that.
func (c *Consumer) startReports(ctx context.Context) (stop func()) {
	if c.serve.client == nil {
		return func() {}
	}
	instance := cryptorand.Text() // tells this run of the consumer from others
	reporter := &report.Reporter{
		Post: c.postReport, Apply: c.applyOperatorSettings, Warn: c.warnOfReport,
		Describe: func(ctx context.Context) report.Report { return c.newReport(ctx, instance) },
	}
	// Required acts as an operator's pause, until the first answer says whether there is one.
	c.withCondition(func(m *condition.Machine, now time.Time) { m.SetOperatorPause(c.cfg.ServeRequired, now) })
	c.status.update(func(h *Health) { h.WaitingForServe = c.cfg.ServeRequired })
	reporter.Start(ctx) // the first report; it waits briefly for the answer
	// The reports go on after ctx has ended, while the consumer stops.
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var running sync.WaitGroup
	running.Go(func() { reporter.Run(ctx) })
	return func() {
		cancel()
		running.Wait()
	}
}

func (c *Consumer) postReport(ctx context.Context, r report.Report) (report.Answer, error) {
	answer, err := c.serve.client.Post(ctx, r)
	if err != nil {
		c.status.setServeError(err)
	}
	if answer.PauseOnly && !c.serve.warnedOfPauseOnly.Swap(true) {
		c.emit(Event{Kind: EventWarning, Text: report.PauseOnlyWarning})
	}
	return answer, err
}

func (c *Consumer) warnOfReport(err error) {
	text := "the consumer cannot report to serve: it goes on as it is, and hears of no pause"
	switch {
	case c.status.snapshot().WaitingForServe:
		text = "the consumer cannot report to serve: it takes no messages, and is not ready until serve answers"
	case c.pausedByOperator():
		text = "the consumer cannot report to serve, and stays paused until serve answers"
	}
	c.emit(Event{Kind: EventWarning, Err: err, Text: text})
}

func (c *Consumer) newReport(ctx context.Context, instance string) report.Report {
	h := c.Health()
	state := report.Consumer{
		Instance: instance, Host: broker.CutText(hostname(), report.MaxName),
		Release:   broker.CutText(errortext.ValidUTF8(c.cfg.Release), report.MaxName),
		Condition: h.Condition, BrakedBy: h.Braked, Detached: h.State != StateAttached, Active: h.Books.InFlight > 0,
		Done: h.Books.Done + h.Books.Discarded, Applied: c.serve.applied.Load(),
	}
	if c.cfg.Policy.Timeout != defaults.Timeout { // serve wants to know how long the user expects a call to take
		state.TimeoutSeconds = int64(max(c.cfg.Policy.Timeout, 0).Seconds())
	}
	c.withCondition(func(m *condition.Machine, now time.Time) {
		state.ConditionSeconds = report.Age(h.ConditionSince, now)
		state.BlockedByKeysSeconds = report.Age(h.BlockedByKeysSince, now)
		state.SuccessSeconds = report.Age(m.LastSuccess(), now)
		state.HandedOver = m.IsAbsent() // it has left its Kafka group, so that other replicas get its partitions
	})
	if s := c.session.Load(); s != nil {
		s.reportHoldsInPlace(&state)
	}
	c.serve.failures.Describe(&state, time.Now())         // fills in the fields about failures
	queue := broker.QueueName(ctx, c.broker, c.cfg.Queue) // as the broker spells it, where a queue has several names
	return report.Report{Queue: queue, BrokerID: c.cfg.Service.BrokerID, Consumer: state}
}

// countFailure counts a failure for the next report, by the fingerprint and the type of its error. It leaves both out
// for a message that SensitiveKeys covers, whose event has errSecret in place of the error. A fingerprint is a hash of
// the error, and could confirm a guess at its text.
func (l *serveLink) countFailure(ev *Event) {
	switch {
	case l.client == nil: // the consumer does not report
	case errors.Is(ev.Err, errSecret):
		l.failures.Add("", "", ev.Time)
	default:
		l.failures.Add(ev.Fingerprint, errortext.TypeName(ev.Err), ev.Time)
	}
}

// applyOperatorSettings puts serve's answer into force. It does not end a pause that the program has begun with
// [Consumer.Pause].
func (c *Consumer) applyOperatorSettings(answer report.Answer) {
	rate := c.limitedRate(answer.Rate) // combines the operator's limit with cfg.Rate
	pauseChanged := askCondition(c, func(m *condition.Machine, now time.Time) bool {
		m.SetRate(rate)
		brakeOffFor := time.Duration(answer.PassBrakeSeconds) * time.Second
		m.SuspendBrakeUntil(now.Add(brakeOffFor))
		return m.SetOperatorPause(answer.Paused, now)
	})
	c.rate.Set(rate)
	if answer.PassBrakeSeconds > 0 {
		c.releaseBrake()
	}
	if c.serve.applied.Swap(answer.Version) != answer.Version {
		c.rate.CancelReservations() // handlers that wait for the old rate see the new settings at once
	}
	// A consumer that has waited for serve was paused already, so an operator's pause is no change, but is still news.
	waited := c.status.endWaitForServe()
	switch {
	case answer.Paused && (pauseChanged || waited):
		c.emit(Event{Kind: EventPaused, Text: "paused by an operator: holdfast queue resume ends that"})
	case pauseChanged:
		c.emit(Event{Kind: EventResumed})
	}
}

func (c *Consumer) pausedByOperator() bool { return !c.condition.view().OperatorPauseSince.IsZero() }
