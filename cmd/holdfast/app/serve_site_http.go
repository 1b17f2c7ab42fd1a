package app

import (
	"net/http"
	"time"
)

// Handler serves the paths of [BrokerMonitor.Handler]. A site is ready while its database works, whatever the brokers
// do: a queue or a broker that one team has removed must not block a rollout of serve for all teams.
func (s *Site) Handler(metrics http.Handler) *http.ServeMux {
	return newMux(metrics, s.health, s.findings)
}

func (s *Site) health(now time.Time) healthResponse {
	h := s.brokers[0].monitor.health(now) // the primary broker
	for _, b := range s.brokers[1:] {
		other := b.monitor.health(now)
		h.Live = h.Live && other.Live
		h.Findings += other.Findings
	}
	h.Ready = s.storeWorks()
	if err := s.Trouble(); err != nil {
		h.Trouble = err.Error()
	}
	return h
}

func (s *Site) findings() (out findingsResponse, polled bool) {
	out, polled = s.brokers[0].monitor.findings()
	out.Others = map[string]findingsResponse{}
	for _, b := range s.brokers[1:] {
		out.Others[b.Name], _ = b.monitor.findings() // before the first poll, the report is empty and has no time
	}
	return out, polled
}
