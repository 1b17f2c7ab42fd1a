package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// The titles of the flag groups that the code refers to.
const (
	commonFlagsTitle = "Common flags"
	plainFlagsTitle  = "Flags"
	selectFlagsTitle = "Select"
	globalFlagsTitle = "Global flags"
)

// commonFlagNames lists the most used flags of each command that has many. The help shows them before the other flags.
var commonFlagNames = map[string]string{
	"doctor":          "queue management watch explain fail-on",
	"consume":         "queue http exec health-url backoff concurrency declare config",
	"parked":          "messages group filter since from",
	"peek":            "limit group filter columns",
	"show":            "body from",
	"try":             "http exec group limit",
	"replay":          "dry-run group filter limit rate wait why",
	"edit":            "set body set-header dry-run why",
	"answer":          "body file content-type",
	"resume":          "limit rate group",
	"discard":         "dry-run group filter limit why",
	"export":          "file group filter remove",
	"serve":           "webhook config store listen check",
	"plan new":        "why discard set rate limit",
	"plan show":       "wait messages troubled",
	"plan start":      "wait keep-trying after-release",
	"plan edit":       "set remove rename",
	"relay":           "store listen keep",
	"publish":         "queue body file header declare",
	"setaside replay": "dry-run consumer reason all",
}

// CommonFlags returns the names of the flags that most users of cmd need, or none if it has only a few flags.
func CommonFlags(cmd *cobra.Command) []string { return strings.Fields(commonFlagNames[pathOf(cmd)]) }

// flagGroups are the headings under which the help lists flags, each with the names of its flags in order.
//
// Some names mean different things in different commands. So a group may apply only to the commands that have its
// requiredFlag. For example, --timeout is under "Retries" only if the command has --laps.
var flagGroups = []struct{ title, requiredFlag, names string }{
	{commonFlagsTitle, "", ""}, // its names are in commonFlagNames
	{plainFlagsTitle, "", "queue http exec worker config file dry-run why limit wait rate columns"},
	{selectFlagsTitle, "", "filter group id since older-than"},
	{"Change the messages", "rename", "set remove rename convert move edit body set-header remove-header by"},
	{"Source", "no-store", "from shared no-store allow-side-effects"},
	{"Destination", "", "to to-queue expiration"},
	{"Safety checks", "accept-risk", "accept-risk accept-origin malformed refuse-keys no-trial patience in-doubt"},
	{"Retries", "laps", "timeout tries hold laps crashes exhausted shared sensitive-keys"},
	{"Brake", "brake", "brake brake-min brake-window brake-probe"},
	{"Throughput and order", "prefetch", "concurrency prefetch batch batch-wait order-by strict-order"},
	{"Create the queue", "declare", "declare exact queue-type queue-arg transient-queue bind exchange-type transient-exchange"},
	{"Requests", "request", "request reply-to"},
	{"Reports for CI", "junit", "fail-on junit baseline write-baseline"},
	{"Other libraries", "", "error-header origin-header counter-header payload-field retry-permitted"},
	{"Logs", "", "log log-level raw-output"},
	{"Connection", "", "management prometheus password-env password-file"},
	{"Database", "store", "store schema prefix"},
	{globalFlagsTitle, "", "output yes broker namespace help"},
}

// groupOf returns the title of the group in which the help of cmd lists f.
func groupOf(cmd *cobra.Command, f *pflag.Flag) string {
	switch {
	case slices.Contains(CommonFlags(cmd), f.Name):
		return commonFlagsTitle
	case f == cmd.Root().PersistentFlags().Lookup(f.Name), f.Name == "help":
		return globalFlagsTitle
	case strings.HasPrefix(f.Usage, "only "): // by convention, this is how the help of a flag that selects begins
		return selectFlagsTitle
	}
	for _, g := range flagGroups {
		if g.title == selectFlagsTitle || g.title == globalFlagsTitle {
			continue // the switch above decides on these two; their lists of names only sort them
		}
		applies := g.requiredFlag == "" || cmd.Flag(g.requiredFlag) != nil
		if applies && slices.Contains(strings.Fields(g.names), f.Name) {
			return g.title
		}
	}
	return plainFlagsTitle
}

// groupFlags sorts the flags of cmd into one set for each of the flagGroups. A set has the group's title as its name.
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
		if g.title == commonFlagsTitle {
			names = CommonFlags(cmd)
		}
		rank := func(f *pflag.Flag) int {
			if i := slices.Index(names, f.Name); i >= 0 {
				return i
			}
			return len(names) // unlisted flags come last
		}
		slices.SortStableFunc(members[g.title], func(a, b *pflag.Flag) int { return rank(a) - rank(b) })
		set := pflag.NewFlagSet(g.title, pflag.ContinueOnError)
		set.SortFlags = false
		for _, f := range members[g.title] {
			set.AddFlag(f)
		}
		sets = append(sets, set)
	}
	return sets
}
