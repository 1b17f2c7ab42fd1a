package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

const (
	commonFlags = "Flags"
	selectFlags = "Select"
	globalFlags = "Global flags"
)

// flagGroups are the headings of the help, with their flags in order. A group with a marker is only for commands that
// have that flag, because its names mean something else in other commands.
var flagGroups = []struct{ title, marker, names string }{
	{commonFlags, "", "queue http exec worker config file dry-run why limit wait rate columns"},
	{selectFlags, "", "filter group id since older-than"},
	{"Change the messages", "rename", "set remove rename convert move edit body set-header remove-header by"},
	{"Source", "no-store", "from shared no-store allow-side-effects"},
	{"Destination", "", "to to-queue expiration"},
	{"Safety checks", "accept-risk", "accept-risk accept-origin malformed refuse-keys no-trial patience in-doubt"},
	{"Retries", "laps", "ladder timeout tries hold laps crashes exhausted shared sensitive-keys"},
	{"Brake", "brake", "brake brake-min brake-window brake-probe"},
	{"Throughput and order", "prefetch", "concurrency prefetch batch batch-wait order-by strict-order"},
	{"Create the queue", "declare", "declare exact queue-type queue-arg transient-queue bind exchange-type transient-exchange"},
	{"Requests", "request", "request reply-to"},
	{"Reports for CI", "junit", "fail-on junit baseline write-baseline"},
	{"Other libraries", "", "error-header origin-header counter-header payload-field retry-permitted"},
	{"Logs", "", "log log-level raw-output"},
	{"Connection", "", "management prometheus password-env password-file"},
	{"Database", "store", "store schema prefix"},
	{globalFlags, "", "output yes broker namespace help"},
}

// groupOf takes a flag whose help begins with "only" for one that selects.
func groupOf(cmd *cobra.Command, f *pflag.Flag) string {
	switch {
	case f == cmd.Root().PersistentFlags().Lookup(f.Name), f.Name == "help":
		return globalFlags
	case strings.HasPrefix(f.Usage, "only "):
		return selectFlags
	}
	for _, g := range flagGroups {
		applies := g.title != selectFlags && g.title != globalFlags && (g.marker == "" || cmd.Flag(g.marker) != nil)
		if applies && slices.Contains(strings.Fields(g.names), f.Name) {
			return g.title
		}
	}
	return commonFlags
}

// groupFlags returns a set for each heading. Flags that their group does not name come last in it.
func groupFlags(cmd *cobra.Command) (sets []*pflag.FlagSet) {
	members := map[string][]*pflag.Flag{}
	for _, flags := range []*pflag.FlagSet{cmd.LocalFlags(), cmd.InheritedFlags()} {
		flags.VisitAll(func(f *pflag.Flag) {
			title := groupOf(cmd, f)
			members[title] = append(members[title], f)
		})
	}
	for _, g := range flagGroups {
		names := strings.Fields(g.names)
		slices.Reverse(names)
		slices.SortStableFunc(members[g.title], func(a, b *pflag.Flag) int { return slices.Index(names, b.Name) - slices.Index(names, a.Name) })
		set := pflag.NewFlagSet(g.title, pflag.ContinueOnError)
		set.SortFlags = false
		for _, f := range members[g.title] {
			set.AddFlag(f)
		}
		sets = append(sets, set)
	}
	return sets
}
