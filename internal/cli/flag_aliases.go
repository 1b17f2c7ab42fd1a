package cli

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// flagAliases gives the visible name for each other name of a flag. Both work, on the command line and in the code.
var flagAliases = map[string]string{
	"accept-charge": "allow-side-effects",
	"health-addr":   "listen",
	"ladder":        "backoff",
	"newer-than":    "since",
	"watch":         "wait",
}

func addFlagAliases(cmd *cobra.Command) {
	// The doctor's --watch repeats its checks, and that of the outbox watches relays.
	family, _, _ := strings.Cut(pathOf(cmd), " ")
	visible := func(name string) string {
		if name == "watch" && (family == "doctor" || family == "outbox") {
			return name
		}
		return cmp.Or(flagAliases[name], name)
	}
	cmd.Flags().SetNormalizeFunc(func(_ *pflag.FlagSet, name string) pflag.NormalizedName { return pflag.NormalizedName(visible(name)) })
}

// rejectBothBackoffNames keeps a schedule from being ignored. The other aliases were released with "the last one wins".
func rejectBothBackoffNames(cmd *cobra.Command, args []string) error {
	given := func(flag string) bool {
		return slices.ContainsFunc(args, func(arg string) bool { return arg == flag || strings.HasPrefix(arg, flag+"=") })
	}
	const alias = "--ladder"
	if cmd.Flags().Changed("backoff") && given("--backoff") && given(alias) {
		return fmt.Errorf("%s is another name for --backoff: give only one", alias)
	}
	return nil
}
