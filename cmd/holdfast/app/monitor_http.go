package app

import (
	"encoding/json"
	"net/http"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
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
