package holdfast

import (
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/health"
)

func TestSymptoms(t *testing.T) {
	t.Parallel()
	now := time.Unix(1_700_000_000, 0)
	good := Health{Queue: "q", State: StateAttached, ProvenAt: now, TurnAt: now}
	for name, c := range map[string]struct {
		change func(*Health)
		reason health.Symptom
		ready  bool
		dead   bool
	}{
		"attached":                       {change: func(*Health) {}, ready: true},
		"new":                            {change: func(h *Health) { *h = Health{State: StateNew} }, reason: health.Detached},
		"connecting":                     {change: func(h *Health) { h.State = StateConnecting }, reason: health.Detached},
		"the broker is down for a day":   {change: func(h *Health) { h.State, h.ProvenAt, h.Err = StateReconnecting, now.Add(-24*time.Hour), "refused" }, reason: health.Detached},
		"refused credentials":            {change: func(h *Health) { h.State, h.Credentials = StateReconnecting, true }, reason: health.Credentials},
		"proven just in time":            {change: func(h *Health) { h.ProvenAt = now.Add(-maxProbeAge) }, ready: true},
		"not proven lately":              {change: func(h *Health) { h.ProvenAt = now.Add(-maxProbeAge - 1) }, reason: health.Unproven},
		"braked":                         {change: func(h *Health) { h.Braked = "f" }, reason: health.Braked},
		"paused":                         {change: func(h *Health) { h.PausedSince = now }, reason: health.Paused},
		"in an outage":                   {change: func(h *Health) { h.OutageSince = now }, reason: health.Outage},
		"blocked":                        {change: func(h *Health) { h.Blocked = "disk" }, reason: health.Blocked, ready: true},
		"stuck":                          {change: func(h *Health) { h.Stuck = 1 }, reason: health.Stuck, ready: true},
		"one at a time":                  {change: func(h *Health) { h.OneAtATime = true }, reason: health.OneAtATime, ready: true},
		"hanging while attached":         {change: func(h *Health) { h.TurnAt = now.Add(-maxLoopStall - 1) }, reason: health.Hanging, dead: true},
		"hanging while it connects":      {change: func(h *Health) { h.State, h.TurnAt = StateReconnecting, now.Add(-maxLoopStall-1) }, reason: health.Hanging, dead: true},
		"a long grace":                   {change: func(h *Health) { h.State, h.TurnAt = StateStopping, now.Add(-time.Hour) }, reason: health.Detached},
		"stopped in order":               {change: func(h *Health) { h.State = StateStopped }, reason: health.Detached},
		"stopped for good, with a fault": {change: func(h *Health) { h.State, h.Err = StateStopped, "no such queue" }, reason: health.Failed, dead: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := good
			c.change(&h)
			if got := h.check(now).Reason; got != c.reason || got.Ready() != c.ready || got.Alive() == c.dead {
				t.Errorf("%q, ready %v, alive %v", got, got.Ready(), got.Alive())
			}
		})
	}
}
