package cli

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// flagAliases maps each alias of a flag to the name that the help shows. Either name works on the command line, and in
// a lookup such as Flags().Changed.
var flagAliases = map[string]string{
	"accept-charge": "allow-side-effects",
	"health-addr":   "listen",
	"ladder":        "backoff",
	"newer-than":    "since",
	"watch":         "wait",
}

func addFlagAliases(cmd *cobra.Command) {
	// Under holdfast doctor and holdfast outbox, --watch is a flag of its own, and no alias of --wait.
	topCommand, _, _ := strings.Cut(pathOf(cmd), " ")
	visibleName := func(name string) string {
		if name == "watch" && (topCommand == "doctor" || topCommand == "outbox") {
			return name
		}
		return cmp.Or(flagAliases[name], name)
	}
	cmd.Flags().SetNormalizeFunc(func(_ *pflag.FlagSet, name string) pflag.NormalizedName {
		return pflag.NormalizedName(visibleName(name))
	})
}

// rejectBothBackoffNames refuses --backoff together with its alias --ladder, because one of the two schedules would be
// ignored. The other aliases were released without such a check, so there the last value wins.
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
