package failures

import (
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

func TestOnlyAFinishedAndUnchangedReplayIsEvidenceOfARepair(t *testing.T) {
	t.Parallel()
	orders := incident.Source{Broker: "main", Queue: "orders"}
	since := time.Unix(1_800_000_000, 0)
	for name, c := range map[string]struct {
		change           func(*planRecord)
		sent, unreported int64
		inconclusive     bool
	}{
		"done":           {func(*planRecord) {}, 3, 0, false},
		"quiet":          {func(p *planRecord) { p.Fates, p.Quiet = map[State]int64{Sent: 3}, true }, 3, 3, false},
		"just sent":      {func(p *planRecord) { p.Fates = map[State]int64{Sent: 3} }, 3, 3, true},
		"in its backoff": {func(p *planRecord) { p.Fates = map[State]int64{Done: 2, Retrying: 1} }, 3, 0, true},
		"failed again":   {func(p *planRecord) { p.Fates = map[State]int64{Done: 2, FailedAgain: 1} }, 3, 0, true},
		"running":        {func(p *planRecord) { p.Fates, p.Stage = map[State]int64{Done: 1}, Running }, 1, 0, true},
		"earlier":        {func(p *planRecord) { p.ChangedAt = since.Add(-time.Second) }, 0, 0, false},
		"redirected":     {func(p *planRecord) { p.Targets[0].Queue = "other" }, 0, 0, true},
		"edited":         {func(p *planRecord) { p.Changes = []string{"set body.n:=1"} }, 0, 0, true},
		"discarded":      {func(p *planRecord) { p.Kind = Discard }, 0, 0, true},
		"another queue":  {func(p *planRecord) { p.Kind, p.Origins[0].Queue = Discard, "other" }, 0, 0, false},
	} {
		p := &planRecord{Origins: []Source{Source(orders)}}
		p.Kind, p.Stage, p.ChangedAt = Replay, Finished, since
		p.Total, p.Fates = 3, map[State]int64{Done: 3}
		p.Targets = []Target{{Broker: "main", Queue: "orders", Count: 3}}
		c.change(p)
		got := replaysTo(orders, since, []*planRecord{p})
		if got.Sent != c.sent || got.Unreported != c.unreported || got.Inconclusive != c.inconclusive {
			t.Errorf("%s: %+v", name, got)
		}
	}
}
