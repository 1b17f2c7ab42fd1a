//go:build slow

package chaoscli

import (
	"testing"

	"github.com/holdfast-mq/holdfast/internal/testenv"
)

// TestKafkaWithServe needs the replay of parked messages that later ones of their keys have passed.
func TestKafkaWithServe(t *testing.T) {
	t.Parallel()
	testenv.EachKafka(t, func(t *testing.T, k testenv.Kafka) {
		const faults = "drop,kill-serve"
		report := start(t, k.URL, "--serve "+onlyFlags(faults)).wantSurvives(faults)
		if report.Messages.Parked > 0 || report.Plans == 0 {
			t.Errorf("%d are parked after %d plans", report.Messages.Parked, report.Plans)
		}
	})
}

func TestKafkaWithBlockedKeys(t *testing.T) {
	t.Parallel()
	testenv.EachKafka(t, func(t *testing.T, k testenv.Kafka) {
		const faults = "kill,deploy,cut"
		if report := start(t, k.URL, "--blocked-keys "+onlyFlags(faults)).wantSurvives(faults); report.BlockedKeys == 0 {
			t.Error("no key was blocked")
		}
	})
}
