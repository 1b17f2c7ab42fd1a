package cli

import (
	"testing"

	"github.com/spf13/pflag"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
)

func TestEveryDurationFlagTakesDays(t *testing.T) {
	t.Parallel()
	count := 0
	eachDurationFlag(newRootWithDurations(cmdutil.SystemEnv()), func(f *pflag.Flag) {
		count++
		if err := f.Value.Set("1d 30min"); err != nil || f.Value.String() != "24h30m0s" {
			t.Errorf("--%s is %v: %v", f.Name, f.Value, err)
		}
	})
	if count < 30 {
		t.Errorf("found only %d flags", count)
	}
}
