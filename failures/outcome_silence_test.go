package failures

import (
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/internal/rules/outcome"
)

func TestATrialToleratesOnlyAShortBacklogBetweenPolls(t *testing.T) {
	var p planRecord
	silence := outcome.Silence{SentAt: time.Unix(0, 0), QuietAt: time.Unix(1, 0), TimeToFail: 2 * time.Second}
	var target Target
	for i, look := range []struct {
		ready int
		waits bool
	}{{1, true}, {0, false}, {3, false}, {3, true}, {0, false}} {
		seen := Observation{At: time.Unix(int64(i+1), 0), Ready: look.ready}
		seen.EmptyAt = seen.emptyAt(target.Seen.EmptyAt)
		target.Seen = seen
		if why := silence.WhyInconclusive(p.trial().observed(target)); (why != "") != look.waits {
			t.Errorf("look %d, %+v: %q", i, look, why)
		}
	}
}

func TestATrialOutlastsTheRetriesOfAPlainClient(t *testing.T) {
	for name, c := range map[string]struct {
		retries        time.Duration
		ours, isChosen bool
		want           time.Duration
	}{
		"a message waits for a retry": {retries: 370 * time.Second, want: 400 * time.Second},
		"none waits":                  {want: 5 * time.Minute},
		"short retries":               {retries: time.Minute, want: 5 * time.Minute},
		"a day of retries":            {retries: 24 * time.Hour, want: 30 * time.Minute},
		"a person has chosen":         {retries: 370 * time.Second, isChosen: true, want: 5 * time.Minute},
		"the consumer reports":        {retries: 370 * time.Second, ours: true, want: 5 * time.Minute},
	} {
		var p Plan
		p.Targets = []Target{{Ours: c.ours, Seen: Observation{Rules: QueueRules{OwnRetries: c.retries}}}}
		p.PatienceChosen = c.isChosen
		p.Patience = 5 * time.Minute
		if got := p.Silence(); got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}
