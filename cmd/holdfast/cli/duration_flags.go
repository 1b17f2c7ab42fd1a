package cli

import (
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/holdfast-mq/holdfast/internal/base/timetext"
)

// durationValue wraps pflag's value of a duration flag, so that the flag also accepts forms such as 7d and "30 min".
type durationValue struct{ pflag.Value }

func (v durationValue) Set(text string) error {
	d, err := timetext.Duration(text)
	if err != nil {
		return err
	}
	return v.Value.Set(d.String())
}

// newRootWithDurations is [NewRoot] with flags that accept the same durations as settings and filters do.
func newRootWithDurations(env Env) *cobra.Command {
	root := NewRoot(env)
	eachDurationFlag(root, func(f *pflag.Flag) { f.Value = durationValue{f.Value} })
	help := root.HelpFunc()
	root.SetHelpFunc(func(cmd *cobra.Command, args []string) {
		// Unwrap the values again for the help: pflag omits "(default 0s)" only for its own type.
		eachDurationFlag(root, func(f *pflag.Flag) {
			if v, ok := f.Value.(durationValue); ok {
				f.Value = v.Value
			}
		})
		help(cmd, args)
	})
	return root
}

func eachDurationFlag(cmd *cobra.Command, do func(*pflag.Flag)) {
	for _, flags := range []*pflag.FlagSet{cmd.Flags(), cmd.PersistentFlags()} {
		flags.VisitAll(func(f *pflag.Flag) {
			if f.Value.Type() == "duration" {
				do(f)
			}
		})
	}
	for _, sub := range cmd.Commands() {
		eachDurationFlag(sub, do)
	}
}
