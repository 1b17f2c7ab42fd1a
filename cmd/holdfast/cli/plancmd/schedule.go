package plancmd

import (
	"cmp"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storebackend"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// AddScheduleFlags registers the flags that fill s.
func AddScheduleFlags(cmd *cobra.Command, s *storebackend.Schedule) {
	flags := cmd.Flags()
	flags.BoolVar(&s.AfterRelease, "after-release", false, "schedule a replay for the next release of its consumer, and for another if that fails in the same way")
	flags.BoolVar(&s.KeepTrying, "keep-trying", false, "try one message at growing intervals, and send the rest when that succeeds; later failures that match join the plan")
	flags.DurationVar(&s.For, "for", 0, "with --keep-trying, give up after this `TIME`; default 24h")
	flags.IntVar(&s.Tries, "tries", 0, "with --keep-trying, give up on a message after `N` replays; default 10")
	flags.DurationVar(&s.Interval, "interval", 0, "with --keep-trying, the `TIME` after the first failed trial, which doubles up to 1h; default 1m")
}

// CheckSchedule refuses --for, --tries and --interval without --keep-trying.
func CheckSchedule(s storebackend.Schedule) error {
	hasBounds := s.For != 0 || s.Tries != 0 || s.Interval != 0
	if hasBounds && !s.KeepTrying {
		return cmdutil.Usagef("--for, --tries and --interval need --keep-trying")
	}
	return nil
}

// schedulePhrase continues the question "Replay 2 messages to orders".
func schedulePhrase(s storebackend.Schedule) (text string) {
	if s.AfterRelease {
		text = " after the next release"
	}
	if s.KeepTrying {
		const defaultFor = 24 * time.Hour // as the help of --for says
		text += fmt.Sprintf(", and keep trying for %s, also with later failures that match", textfmt.Age(cmp.Or(s.For, defaultFor)))
	}
	return text
}
