package consumecmd

import (
	"errors"
	"log/slog"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/declaration"
)

// TestConsume_worker_has_time_after_a_batch that has used up --timeout: the consumer must not cut its messages off.
func TestConsume_worker_has_time_after_a_batch(t *testing.T) {
	q := newQueueFlags("orders")
	if err := q.flags.Parse([]string{"--exec", "x", "--worker", "--batch", "80", "--concurrency", "2", "--timeout", "1h"}); err != nil {
		t.Fatal(err)
	}
	cfg, _, err := q.buildConsumerConfig(nil, nil, slog.New(slog.DiscardHandler))
	if err != nil || cfg.Policy.Timeout != 3*time.Hour || cfg.Concurrency != 160 || cfg.Prefetch != 320 {
		t.Errorf("%+v, %v", cfg, err)
	}
}

func TestEveryQueueSettingIsDocumented(t *testing.T) {
	text, err := os.ReadFile("../../../../docs/reference/settings.md")
	if err != nil {
		t.Fatal(err)
	}
	newQueueFlags("").flags.VisitAll(func(flag *pflag.Flag) {
		if !strings.Contains(string(text), "`"+declaration.SettingName(flag.Name)+"`") {
			t.Errorf("docs/reference/settings.md lacks the setting %s", declaration.SettingName(flag.Name))
		}
	})
}

func TestWithheldVariablesAreNamed(t *testing.T) {
	q := newQueueFlags("orders")
	if err := q.flags.Parse([]string{"--exec", "x", "--pass-env", "PGPASSWORD"}); err != nil {
		t.Fatal(err)
	}
	var log strings.Builder
	environ := []string{"DATABASE_URL=secret", "PGPASSWORD=secret", "HOLDFAST_BROKER=secret", "SHOP=secret", "HOME=/"}
	q.warnOfWithheldVariables(environ, []string{"SHOP"}, slog.New(slog.NewTextHandler(&log, nil)))
	if !strings.HasSuffix(log.String(), " variables=DATABASE_URL,SHOP\n") {
		t.Error(log.String())
	}
}

func TestOnlyChosenSettingsGiveTheLibraryASchedule(t *testing.T) {
	for flags, chosen := range map[string]bool{
		"": false, "--timeout 5s --hold 1m": false,
		"--backoff 1s,10s,30s,90s": true, "--backoff none": true, "--exhausted park": true, "--brake 0": true, "--brake-min 20": true,
	} {
		q := newQueueFlags("orders")
		if err := errors.Join(q.flags.Parse(strings.Fields("--exec x "+flags)), q.validateAndFill()); err != nil {
			t.Fatal(err)
		}
		if ladder := q.baseConfig(nil).Policy.Ladder; (ladder != nil) != chosen {
			t.Errorf("%q gives the schedule %v", flags, ladder)
		}
	}
}
