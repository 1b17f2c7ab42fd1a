package cli

import (
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/holdfast-mq/holdfast/internal/base/timetext"
)

type durationValue struct{ pflag.Value }

func (v durationValue) Set(text string) error {
	d, err := timetext.Duration(text)
	if err != nil {
		return err
	}
	return v.Value.Set(d.String())
}

// newRootWithDurations gives every duration flag the parser of settings and filters.
func newRootWithDurations(env Env) *cobra.Command {
	root := NewRoot(env)
	eachDurationFlag(root, func(f *pflag.Flag) { f.Value = durationValue{f.Value} })
	help := root.HelpFunc()
	root.SetHelpFunc(func(cmd *cobra.Command, args []string) {
		eachDurationFlag(root, func(f *pflag.Flag) { // pflag omits "(default 0s)" only for its own type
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
