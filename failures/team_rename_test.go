package failures_test

import (
	"slices"
	"testing"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/testenv/policytest"
)

func TestIncidents_follow_a_renamed_team(t *testing.T) {
	s := newIncidentSite(t)
	team := &s.policy.Teams[0]
	team.Owns = "queue:orders"
	check(s.store.SetPolicy(t.Context(), s.policy, onCall))
	s.fail(1, "no rate")
	s.see(9, 0, 0)
	s.expect()
	begun := s.heard(&s.ofHR, "team_full", "new", "stalled")

	for _, name := range []string{"people", "staff"} {
		team.Name = name
		check(s.store.SetPolicy(t.Context(), s.policy, onCall))
		s.expect()
		s.heard(&s.ofHR)
	}

	team.MaxBytes = 0
	check(policytest.Weaken(t.Context(), s.store, s.policy, onCall))
	s.discardAll()
	s.see(0, 1, 0)
	s.expect()
	ended := s.heard(&s.ofHR, "over", "over", "over")
	for _, first := range begun {
		if !slices.ContainsFunc(ended, func(n failures.Notification) bool { return n.Incident == first.Incident && n.Team == "staff" }) {
			t.Errorf("nothing ends %s: %+v", first.Incident, ended)
		}
	}
}
