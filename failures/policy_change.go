package failures

import (
	"context"
	"slices"
	"strings"
)

// Drops returns the protections of was that p lacks, by the names of their settings.
func (p Policy) Drops(was Policy) (dropped []string) {
	compare := func(setting string, before, now []string) {
		for _, rule := range before {
			if !slices.ContainsFunc(now, func(kept string) bool { return strings.EqualFold(kept, rule) }) {
				dropped = append(dropped, setting+": "+rule)
			}
		}
	}
	compare("hide.headers", was.Hide.Headers, p.Hide.Headers)
	compare("hide.fields", was.Hide.Fields, p.Hide.Fields)
	compare("teams", was.teamNames(), p.teamNames())
	if was.Approval && !p.Approval {
		dropped = append(dropped, "approval")
	}
	return dropped
}

// applyPolicy warns before it writes, so that no crash can drop a protection in silence.
func (s *Server) applyPolicy(ctx context.Context) error {
	var was Policy
	err := s.store.db.read(ctx, "reading the policy", func(t *tx) error {
		was = loadPolicy(t)
		return nil
	})
	if err != nil {
		return err
	}
	if dropped := s.policy.Drops(was); len(dropped) > 0 {
		s.tasks.Logger.Warn("holdfast: dropping rules of the failure store that this configuration lacks; to keep them, add them and restart",
			"dropped", strings.Join(dropped, ", "))
	}
	return s.store.SetPolicy(ctx, *s.policy, systemActf("the configuration of %s", s.scheduler.serverName))
}
