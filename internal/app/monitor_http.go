package app

import (
	"encoding/json"
	"net/http"
	"time"

	"github.com/holdfast-mq/holdfast/doctor"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// healthResponse is the body of /health.
type healthResponse struct {
	Live  bool `json:"live"`
	Ready bool `json:"ready"`

	// Error says why no source answered. Blind lists what could not be checked.
	Error      string    `json:"error,omitempty"`
	ExaminedAt time.Time `json:"examined_at,omitzero"` // the last complete poll
	Findings   int       `json:"findings"`
	Blind      []string  `json:"blind,omitempty"`

	// Trouble has the current errors of the failure store.
	Trouble string `json:"trouble,omitempty"`
}

// health reports live as long as polls start, and ready while they complete. A broker that is down only affects
// readiness, because a restart would not help.
func (l *BrokerMonitor) health(now time.Time) healthResponse {
	s := l.lastResult()
	h := healthResponse{
		Live:       s.startedAt.IsZero() || now.Sub(s.startedAt) < l.cfg.Every+2*l.cfg.Timeout,
		Ready:      s.err == nil && !s.completeAt.IsZero() && now.Sub(s.completeAt) < l.cfg.Every+l.cfg.Timeout,
		ExaminedAt: s.completeAt.UTC(), Findings: len(s.report.Findings), Blind: s.report.Blind,
	}
	if s.err != nil {
		h.Error = s.err.Error()
	}
	return h
}

// findingsResponse is the body of /findings: the report of the last successful poll.
type findingsResponse struct {
	ExaminedAt time.Time `json:"examined_at,omitzero"`

	// Error says that what follows is of an earlier poll, and why.
	Error string `json:"error,omitempty"`
	doctor.Report

	// Others has the reports of a site's other brokers, by name.
	Others map[string]findingsResponse `json:"other_brokers,omitempty"`
}

func (l *BrokerMonitor) findings() (out findingsResponse, polled bool) {
	s := l.lastResult()
	out = findingsResponse{ExaminedAt: s.completeAt.UTC(), Report: s.report}
	if s.err != nil {
		out.Error = s.err.Error()
	}
	if out.Findings == nil {
		out.Findings = []doctor.Finding{}
	}
	return out, s.facts != nil
}

// Handler serves /metrics, /health (live and ready in one answer, 503 when it is
// not ready), the paths of [HandleProbes] and /findings.
func (l *BrokerMonitor) Handler(metrics http.Handler) *http.ServeMux {
	return newMux(metrics, l.health, l.findings)
}

func newMux(metrics http.Handler, health func(time.Time) healthResponse, findings func() (findingsResponse, bool)) *http.ServeMux {
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", metrics)
	answer := func(ok func(healthResponse) bool) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			h := health(time.Now())
			writeJSON(w, ok(h), h)
		}
	}
	ready := answer(func(h healthResponse) bool { return h.Ready })
	mux.Handle("GET /health", ready)
	HandleProbes(mux, ready, answer(func(h healthResponse) bool { return h.Live }))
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

func writeJSON(w http.ResponseWriter, ok bool, v any) {
	code := http.StatusOK
	if !ok {
		code = http.StatusServiceUnavailable
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(code)
	_ = json.NewEncoder(textfmt.TerminalJSON(w)).Encode(v) // the client has left
}
