package app

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/driver/management"
	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
	"github.com/holdfast-mq/holdfast/store"
)

// A [BrokerMonitor] runs the doctor at intervals, and answers serve's health checks from the last result.

// BrokerMonitorConfig configures a [BrokerMonitor].
type BrokerMonitorConfig struct {
	// Examine gathers the facts of one poll, as [Gather] does. before is the previous poll's snapshot of RabbitMQ, or
	// nil. Examine fails if no source of facts, such as the broker or the database, answers.
	Examine func(ctx context.Context, before *management.Snapshot) (*doctor.Facts, error)

	// Every is the interval between polls, and Timeout bounds each one, so that a broker that hangs counts as down.
	Every, Timeout time.Duration

	// Browser reads the oldest message of each parked queue in the virtual host VHost, if RabbitMQ does not report its
	// age. It may be nil.
	Browser broker.Sifter
	VHost   string

	Logger *slog.Logger

	// keepRunning keeps Run going even if the configuration can never work. Serve sets it for further brokers and after
	// a reload, where one mistake must not end the whole process.
	keepRunning bool

	// storeMonitor is the monitor of serve's primary broker, or nil if this is that monitor. It alone polls the failure
	// store, and reports the findings about it.
	storeMonitor *BrokerMonitor
}

// BrokerMonitor runs the doctor on one broker at intervals, and keeps the latest result for serve's metrics, health and
// console. It reports a broker that is down, and keeps running. Its methods may be called concurrently.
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
	facts      *doctor.Facts // of the last poll that succeeded; nil before that
	report     doctor.Report // the doctor's findings in facts
	err        error         // why the last poll failed; nil if it succeeded

	// A broker may answer, and yet refuse to describe its queues, which access records. queuesReadableAt is the last
	// complete poll without such a refusal, and the metrics report it. Readiness goes by completeAt instead, because a
	// serve that is not ready would hide the findings too.
	access           queueAccess
	queuesReadableAt time.Time
}

// NewBrokerMonitor returns a monitor that has not polled yet.
func NewBrokerMonitor(cfg BrokerMonitorConfig) *BrokerMonitor {
	return &BrokerMonitor{cfg: cfg, oldestAges: oldestAgeCache{sifter: cfg.Browser, vhost: cfg.VHost}}
}

// Run polls until ctx ends, and then returns nil. It only fails if the first poll shows that the configuration can
// never work.
func (m *BrokerMonitor) Run(ctx context.Context) error {
	tick := time.NewTicker(m.cfg.Every)
	defer tick.Stop()
	m.poll(ctx)
	err := m.lastResult().err
	canNeverWork := errors.Is(err, broker.ErrConfig) || errors.Is(err, store.ErrConfig)
	if canNeverWork && !m.cfg.keepRunning {
		return err
	}
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
			m.poll(ctx)
		}
	}
}

// poll gathers and examines the facts once, and records the result.
func (m *BrokerMonitor) poll(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, m.cfg.Timeout)
	defer cancel()
	var before *management.Snapshot
	m.updateResult(func(r *pollResult) {
		r.startedAt = time.Now()
		if r.facts != nil {
			before = r.facts.RabbitMQ
		}
	})
	facts, err := m.cfg.Examine(ctx, before)
	if err != nil {
		m.recordFailure(ctx, err)
		return
	}
	report := m.runChecks(facts)
	if facts.RabbitMQ != nil {
		m.oldestAges.refresh(ctx, facts)
	}
	if m.cfg.storeMonitor == nil && facts.Failures != nil && facts.Failures.Crowded() { // millions of messages in SQLite
		m.warnSQLiteOnce.Do(func() {
			m.cfg.Logger.Warn("holdfast: the failure store has outgrown SQLite: see holdfast doctor --only HF143")
		})
	}
	var last pollResult
	m.updateResult(func(r *pollResult) {
		last = *r
		r.facts = facts
		r.report = report
		r.err = nil
		r.access = r.access.afterSurvey(facts.Broker) // whether the broker has described its queues in this poll
		if len(facts.Missed) > 0 {                    // some source has not answered
			return
		}
		r.completeAt = time.Now()
		if r.access.err == nil {
			r.queuesReadableAt = r.completeAt
		}
	})
	m.logAccessChange(last.access, m.lastResult().access)
	m.logSourceChanges(last, facts)
}

// runChecks runs the doctor's checks. With a storeMonitor, it borrows that monitor's facts about the failure store. It
// then drops the findings that those facts give by themselves, so that they are not reported once for each broker.
func (m *BrokerMonitor) runChecks(facts *doctor.Facts) doctor.Report {
	if m.cfg.storeMonitor == nil {
		return doctor.Examine(facts)
	}
	if shared := m.cfg.storeMonitor.lastResult().facts; shared != nil {
		facts.Failures = shared.Failures
	}
	report := doctor.Examine(facts)
	storeReport := doctor.Examine(&doctor.Facts{Now: facts.Now, Failures: facts.Failures})
	report.Findings = slices.DeleteFunc(report.Findings, func(f doctor.Finding) bool {
		return slices.ContainsFunc(storeReport.Findings, func(other doctor.Finding) bool { return other.ID == f.ID && other.Subject == f.Subject })
	})
	return report
}

// logSourceChanges logs when the set of sources that do not answer has changed, or when polls work again.
func (m *BrokerMonitor) logSourceChanges(last pollResult, facts *doctor.Facts) {
	var missed []doctor.Source
	if last.facts != nil {
		missed = last.facts.Missed
	}
	switch {
	case last.err == nil && slices.Equal(missed, facts.Missed): // no change
	case len(facts.Missed) > 0:
		m.cfg.Logger.Error("holdfast: a source cannot be looked at", "error", strings.Join(facts.Blind, "\n"))
	default:
		m.cfg.Logger.Info("holdfast: it can be looked at again")
	}
}

// recordFailure stores the error, and logs the first of a series.
func (m *BrokerMonitor) recordFailure(ctx context.Context, err error) {
	if ctx.Err() == context.Canceled {
		return // shutting down
	}
	var before error
	m.updateResult(func(r *pollResult) {
		before = r.err
		r.err = err
	})
	if before == nil {
		m.cfg.Logger.Error("holdfast: nothing can be looked at", "error", err)
	}
}

func (m *BrokerMonitor) updateResult(f func(*pollResult)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f(&m.latest)
}

func (m *BrokerMonitor) lastResult() pollResult {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.latest
}

// queueAccess says whether a broker that answers also lets the monitor see its queues. If a login loses that right, the
// queues' metrics vanish, and their alerts could never fire. That must not pass for good health.
type queueAccess struct {
	everRead        map[string]bool // for each queue of the last survey: whether some survey could read it
	noQueueReadable bool            // the last survey could read no queue, and not just because of faults of the queues

	// err is set if noQueueReadable is true, or if a queue that was once read can no longer be. A queue that was always
	// refused is no error, because it may be another team's.
	err error
}

// afterSurvey returns the access that a new survey shows, which is the driver's status report about the queues. facts
// is nil for RabbitMQ, or if the broker has not answered.
func (a queueAccess) afterSurvey(facts *doctor.BrokerFacts) queueAccess {
	if facts == nil {
		return a
	}
	next := queueAccess{everRead: map[string]bool{}}
	var firstFailure error
	readSome := false
	for _, s := range facts.Survey.Sources {
		next.everRead[s.Queue] = s.Err == nil || a.everRead[s.Queue]
		readSome = readSome || s.Err == nil
		if s.Err == nil || isFaultOfQueue(s.Err) {
			continue
		}
		failure := fmt.Errorf("queue %q: %w", s.Queue, s.Err)
		firstFailure = cmp.Or(firstFailure, failure)
		if a.everRead[s.Queue] {
			next.err = cmp.Or(next.err, failure)
		}
	}
	if !readSome && firstFailure != nil {
		next.noQueueReadable = true
		next.err = firstFailure
	}
	return next
}

// isFaultOfQueue tells a fault of the queue itself, which the doctor reports as a finding, from a failure to see the
// queue.
func isFaultOfQueue(err error) bool {
	faults := []error{broker.ErrMissing, broker.ErrMismatch, broker.ErrConfig, broker.ErrUnsupported}
	return slices.ContainsFunc(faults, func(fault error) bool { return errors.Is(err, fault) })
}

func (m *BrokerMonitor) logAccessChange(before, now queueAccess) {
	switch {
	case before.err == nil && now.err != nil:
		m.cfg.Logger.Error("holdfast: a queue cannot be looked at, so no alert about it can fire", "error", now.err)
	case before.err != nil && now.err == nil:
		m.cfg.Logger.Info("holdfast: the queues can be looked at again")
	}
}

// healthResponse is the body of /health.
type healthResponse struct {
	Live  bool `json:"live"`
	Ready bool `json:"ready"`

	// Error says why no source answered. Blind lists what could not be checked.
	Error      string    `json:"error,omitempty"`
	ExaminedAt time.Time `json:"examined_at,omitzero"` // the last complete poll
	Findings   int       `json:"findings"`
	Blind      []string  `json:"blind,omitempty"`

	// Trouble lists what currently fails in serve's other work, such as a queue that it cannot move into the failure
	// store.
	Trouble string `json:"trouble,omitempty"`
}

// health reports live as long as polls keep starting, and ready while every source answers them. A broker that is down
// does not affect liveness, because a restart would not help. [Site.health] replaces the readiness with its own.
func (m *BrokerMonitor) health(now time.Time) healthResponse {
	last := m.lastResult()
	longestCycle := m.cfg.Every + m.cfg.Timeout                           // from the end of one poll to that of the next
	startedLately := now.Sub(last.startedAt) < longestCycle+m.cfg.Timeout // one more timeout as a margin
	completedLately := !last.completeAt.IsZero() && now.Sub(last.completeAt) < longestCycle
	h := healthResponse{
		Live:       last.startedAt.IsZero() || startedLately,
		Ready:      last.err == nil && completedLately,
		ExaminedAt: last.completeAt.UTC(), Findings: len(last.report.Findings), Blind: last.report.Blind,
	}
	if last.err != nil {
		h.Error = last.err.Error()
	}
	return h
}

// findingsResponse is the body of /findings: the report of the last successful poll.
type findingsResponse struct {
	ExaminedAt time.Time `json:"examined_at,omitzero"`

	// Error says why the latest poll has failed. The report is then that of an earlier poll.
	Error string `json:"error,omitempty"`
	doctor.Report

	// Others has the reports of serve's other brokers, by name.
	Others map[string]findingsResponse `json:"other_brokers,omitempty"`
}

// findings returns the body of /findings. polled is false until a poll has succeeded.
func (m *BrokerMonitor) findings() (out findingsResponse, polled bool) {
	last := m.lastResult()
	out = findingsResponse{ExaminedAt: last.completeAt.UTC(), Report: last.report}
	if last.err != nil {
		out.Error = last.err.Error()
	}
	if out.Findings == nil {
		out.Findings = []doctor.Finding{} // so that the JSON has [] instead of null
	}
	return out, last.facts != nil
}

// Handler serves /metrics, /health (live and ready in one answer, 503 when it is
// not ready), the paths of [HandleProbes] and /findings.
func (m *BrokerMonitor) Handler(metrics http.Handler) *http.ServeMux {
	return newMux(metrics, m.health, m.findings)
}

func newMux(metrics http.Handler, health func(time.Time) healthResponse, findings func() (findingsResponse, bool)) *http.ServeMux {
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", metrics)
	healthHandler := func(ok func(healthResponse) bool) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			h := health(time.Now())
			writeJSON(w, ok(h), h)
		}
	}
	ready := healthHandler(func(h healthResponse) bool { return h.Ready })
	mux.Handle("GET /health", ready)
	HandleProbes(mux, ready, healthHandler(func(h healthResponse) bool { return h.Live }))
	mux.HandleFunc("GET /findings", func(w http.ResponseWriter, _ *http.Request) {
		out, polled := findings()
		writeJSON(w, polled, out)
	})
	return mux
}

// HandleProbes gives every command that listens the same paths for readiness and liveness.
func HandleProbes(mux *http.ServeMux, ready, live http.Handler) {
	mux.Handle("GET /health/ready", ready)
	mux.Handle("GET /health/live", live)
	mux.Handle("GET /ready", ready)
	mux.Handle("GET /live", live)
}

// writeJSON answers with v, and with status 200 if ok is true or else 503.
func writeJSON(w http.ResponseWriter, ok bool, v any) {
	code := http.StatusOK
	if !ok {
		code = http.StatusServiceUnavailable
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(code)
	_ = json.NewEncoder(textfmt.TerminalJSON(w)).Encode(v) // it fails if the client has left
}
