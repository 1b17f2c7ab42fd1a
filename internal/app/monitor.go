package app

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/doctor"
	"github.com/holdfast-mq/holdfast/doctor/management"
	"github.com/holdfast-mq/holdfast/store"
	"github.com/holdfast-mq/holdfast/telemetry"
)

// maxResultAge is how long the last result stays in use while the broker does not answer. An alert that waits for five
// minutes must survive a slow answer.
const maxResultAge = 5 * time.Minute

// BrokerMonitorConfig configures a [BrokerMonitor].
type BrokerMonitorConfig struct {
	// Examine gathers the facts of one poll, as [Gather] does. before is the previous snapshot of RabbitMQ. It fails
	// if no source answers.
	Examine func(ctx context.Context, before *management.Snapshot) (*doctor.Facts, error)

	// Every is the interval between polls, and Timeout bounds each one, so that a broker that hangs counts as down.
	Every, Timeout time.Duration

	// Browser browses the oldest message of parked queues in the virtual host VHost, where the broker does not tell its
	// age. It may be nil.
	Browser broker.Sifter
	VHost   string

	Logger *slog.Logger

	// keepRunning makes even a configuration that can never work a reported error, because others depend on the process.
	keepRunning bool

	// storeMonitor asks the failure store on behalf of this monitor, and reports the store's own findings. It may be nil.
	storeMonitor *BrokerMonitor
}

// BrokerMonitor polls a broker and keeps the latest result. It reports a broker that is down, and keeps running. Its methods
// may be called concurrently.
type BrokerMonitor struct {
	cfg            BrokerMonitorConfig
	oldestAges     oldestAgeCache
	warnSQLiteOnce sync.Once

	mu     sync.Mutex
	latest pollResult
}

// pollResult holds the results of the latest polls.
type pollResult struct {
	startedAt  time.Time     // of the last poll
	completeAt time.Time     // of the last poll in which every source answered
	facts      *doctor.Facts // of the last one that was answered
	report     doctor.Report // made of them
	err        error         // why the last one was not answered

	access    queueAccess
	readAllAt time.Time // like completeAt, but without an error of access. That must not end readiness, which would hide the findings
}

// NewBrokerMonitor returns a monitor that has not polled yet.
func NewBrokerMonitor(cfg BrokerMonitorConfig) *BrokerMonitor {
	return &BrokerMonitor{cfg: cfg, oldestAges: oldestAgeCache{sifter: cfg.Browser, vhost: cfg.VHost}}
}

// Run polls until ctx ends, and then returns nil. It only fails if the first poll shows that the configuration can
// never work.
func (l *BrokerMonitor) Run(ctx context.Context) error {
	tick := time.NewTicker(l.cfg.Every)
	defer tick.Stop()
	l.poll(ctx)
	if err := l.lastResult().err; !l.cfg.keepRunning && (errors.Is(err, broker.ErrConfig) || errors.Is(err, store.ErrConfig)) {
		return err
	}
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
			l.poll(ctx)
		}
	}
}

func (l *BrokerMonitor) poll(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, l.cfg.Timeout)
	defer cancel()
	var before *management.Snapshot
	l.updateResult(func(s *pollResult) {
		s.startedAt = time.Now()
		if s.facts != nil {
			before = s.facts.RabbitMQ
		}
	})
	facts, err := l.cfg.Examine(ctx, before)
	if err != nil {
		l.recordFailure(ctx, err)
		return
	}
	report := l.examine(facts)
	if facts.RabbitMQ != nil {
		l.oldestAges.refresh(ctx, facts)
	}
	if l.cfg.storeMonitor == nil && facts.Failures != nil && facts.Failures.Crowded() {
		l.warnSQLiteOnce.Do(func() {
			l.cfg.Logger.Warn("holdfast: the failure store has outgrown SQLite: see holdfast doctor --only HF143")
		})
	}
	var last pollResult
	l.updateResult(func(s *pollResult) {
		last = *s
		s.facts = facts
		s.report = report
		s.err = nil
		s.access = s.access.after(facts.Broker)
		if len(facts.Missed) > 0 {
			return
		}
		s.completeAt = time.Now()
		if s.access.err == nil {
			s.readAllAt = s.completeAt
		}
	})
	l.logAccessChange(last.access, l.lastResult().access)
	l.logSourceChanges(last, facts)
}

func (l *BrokerMonitor) examine(facts *doctor.Facts) doctor.Report {
	if l.cfg.storeMonitor == nil {
		return doctor.Examine(facts)
	}
	if shared := l.cfg.storeMonitor.lastResult().facts; shared != nil {
		facts.Failures = shared.Failures
	}
	report, ofStore := doctor.Examine(facts), doctor.Examine(&doctor.Facts{Now: facts.Now, Failures: facts.Failures})
	report.Findings = slices.DeleteFunc(report.Findings, func(f doctor.Finding) bool {
		return slices.ContainsFunc(ofStore.Findings, func(other doctor.Finding) bool { return other.ID == f.ID && other.Subject == f.Subject })
	})
	return report
}

// logSourceChanges logs a change in the sources that do not answer.
func (l *BrokerMonitor) logSourceChanges(last pollResult, facts *doctor.Facts) {
	var missed []doctor.Source
	if last.facts != nil {
		missed = last.facts.Missed
	}
	switch {
	case last.err == nil && slices.Equal(missed, facts.Missed):
	case len(facts.Missed) > 0:
		l.cfg.Logger.Error("holdfast: a source cannot be looked at", "error", strings.Join(facts.Blind, "\n"))
	default:
		l.cfg.Logger.Info("holdfast: it can be looked at again")
	}
}

// recordFailure stores the error, and logs the first of a series.
func (l *BrokerMonitor) recordFailure(ctx context.Context, err error) {
	if ctx.Err() == context.Canceled {
		return // shutting down
	}
	var before error
	l.updateResult(func(s *pollResult) {
		before = s.err
		s.err = err
	})
	if before == nil {
		l.cfg.Logger.Error("holdfast: nothing can be looked at", "error", err)
	}
}

func (l *BrokerMonitor) updateResult(f func(*pollResult)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f(&l.latest)
}

func (l *BrokerMonitor) lastResult() pollResult {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.latest
}

// Metrics returns the metrics of the last successful poll. If the broker stops answering, they stay for maxResultAge.
func (l *BrokerMonitor) Metrics() telemetry.BrokerLook {
	s := l.lastResult()
	look := telemetry.BrokerLook{ExaminedAt: s.readAllAt}
	if s.facts == nil || s.err != nil && time.Since(s.facts.Now) > maxResultAge {
		return look
	}
	look.Up = s.err == nil && (s.facts.RabbitMQ != nil || s.facts.Broker != nil && !s.access.readNone)
	switch {
	case s.facts.RabbitMQ != nil:
		look.Queues = queueMetrics(s.facts)
		look.Nodes = nodeMetrics(s.facts)
		look.Blocked = blockedConnections(s.facts)
		look.Parked = l.oldestAges.ages(s.facts, time.Now())
	case s.facts.Broker != nil:
		look.Queues = surveyMetrics(s.facts.Broker)
	}
	look.Findings = countFindings(s.report)
	return look
}
