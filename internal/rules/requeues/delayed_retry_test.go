package requeues

import (
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/internal/driver/management"
)

func TestDelayedRetry_explains_only_bounded_retries(t *testing.T) {
	retrying := Redeliveries{Count: 60, Period: 10 * time.Second, MostDelayed: 15, Undelayed: 4}
	for name, c := range map[string]struct {
		queueType, retryType string
		limit                int64
		seen                 Redeliveries
		want                 bool
	}{
		"retries beside other messages":  {"quorum", "failed", 3, retrying, true},
		"a burst that has ended":         {"quorum", "failed", 3, Redeliveries{Count: 45, Period: 10 * time.Second}, true},
		"a loop of nacks":                {"quorum", "failed", 3, Redeliveries{Count: 30, Period: 10 * time.Second, Undelayed: 1}, false},
		"a loop of nacks beside retries": {"quorum", "failed", 3, Redeliveries{Count: 900, Period: 10 * time.Second, MostDelayed: 15, Undelayed: 1}, false},
		"nacks are delayed too":          {"quorum", "all", 3, retrying, false},
		"no limit":                       {"quorum", "failed", -1, retrying, false},
		"a classic queue ignores it":     {"classic", "failed", 0, retrying, false},
	} {
		q := management.Queue{Type: c.queueType, DeliveryLimit: c.limit, Effective: management.Arguments{"delayed-retry-type": c.retryType, "delayed-retry-min": 3000.0}}
		if got := DelayedRetryOf(q.InForce()).Explains(c.seen); got != c.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}

func TestDelayedRetry_sums_its_growing_delays(t *testing.T) {
	for longest, want := range map[float64]time.Duration{300_000: time.Minute, 20_000: 50 * time.Second, 15_000: 40 * time.Second, 0: 30 * time.Second} {
		policy := management.Arguments{"delayed-retry-type": "failed", "delayed-retry-min": 10_000.0, "delayed-retry-max": longest}
		q := management.Queue{Type: "quorum", DeliveryLimit: 3, Effective: policy}
		if got := DelayedRetryOf(q.InForce()).Total(); got != want {
			t.Errorf("up to %v ms: %v, want %v", longest, got, want)
		}
	}
}
