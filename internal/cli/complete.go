package cli

import (
	"context"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/storesession"
	"github.com/holdfast-mq/holdfast/topology"
)

// completionTimeout is how long Tab may block a shell.
var completionTimeout = 2 * time.Second

func asksForCompletion(args []string) bool {
	return slices.Contains(args, cobra.ShellCompRequestCmd) || slices.Contains(args, cobra.ShellCompNoDescRequestCmd)
}

// addCompletion completes queue names for cmd and all below it. It goes by the usage line and by
// the names of flags, so a new command needs no entry here.
func addCompletion(r *cmdutil.Runtime, cmd *cobra.Command) {
	for _, name := range []string{"queue", "to-queue", "reply-to", "ingest", "from"} {
		// This fails for a flag that cmd does not have.
		_ = cmd.RegisterFlagCompletionFunc(name, func(cmd *cobra.Command, _ []string, typed string) ([]string, cobra.ShellCompDirective) {
			return completionsWithPrefix(typed, "", completeQueueNames(r, cmd, name == "from")), cobra.ShellCompDirectiveNoFileComp
		})
	}
	_, operands, _ := strings.Cut(cmd.Use, " ")
	if complete := completerFor(r, operands); complete != nil {
		cmd.ValidArgsFunction = func(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
			names := slices.DeleteFunc(complete(cmd, args, typed), func(name string) bool { return slices.Contains(args, name) })
			return names, cobra.ShellCompDirectiveNoFileComp
		}
	}
	for _, sub := range cmd.Commands() {
		addCompletion(r, sub)
	}
}

// completerFor returns nil if the operands have no queue.
func completerFor(r *cmdutil.Runtime, operands string) func(cmd *cobra.Command, args []string, typed string) []string {
	const field = "queue:"
	several := strings.Contains(operands, "Q…")
	switch {
	case strings.Contains(operands, "FILTER"):
		return func(cmd *cobra.Command, _ []string, typed string) []string {
			if !strings.HasPrefix(typed, field) {
				return nil
			}
			return completionsWithPrefix(typed, field, completeQueueNames(r, cmd, false))
		}
	case several, operands == "Q", strings.HasSuffix(operands, "Q ID"):
		return func(cmd *cobra.Command, args []string, typed string) []string {
			if len(args) > 0 && !several {
				return nil
			}
			return completionsWithPrefix(typed, "", completeQueueNames(r, cmd, false))
		}
	}
	return nil
}

// completionsWithPrefix leaves out names that need quotes. A tenant may choose a name, and each shell's
// script treats special characters in its own way.
func completionsWithPrefix(typed, field string, names []string) (words []string) {
	for _, name := range names {
		if rest := strings.Map(asASCII, name); textfmt.ShellWord(rest) == rest && name[0] != '-' && strings.HasPrefix(field+name, typed) {
			words = append(words, field+name)
		}
	}
	slices.Sort(words)
	return slices.Compact(words)
}

// asASCII replaces a letter of any alphabet, because none is special to a shell.
func asASCII(r rune) rune {
	if unicode.IsLetter(r) {
		return 'a'
	}
	return r
}

// completeQueueNames returns the names that the broker and the failure store report in time. With
// includeOwn, it includes Holdfast's own queues. It never opens the broker: that would start an
// embedded one.
func completeQueueNames(r *cmdutil.Runtime, cmd *cobra.Command, includeOwn bool) (names []string) {
	ctx, cancel := context.WithTimeout(cmd.Context(), completionTimeout)
	defer cancel()
	flag := func(name string) string {
		value, _ := cmd.Flags().GetString(name) // empty if cmd has no such flag
		return value
	}
	api := cmdutil.ManagementFlags{URL: flag("management")}
	db := storesession.Flags{StoreFlags: cmdutil.StoreFlags{URL: flag("store"), Schema: flag("schema"), Prefix: flag("prefix")}}
	answers := make(chan []string, 2)
	go func() { answers <- api.QueueNames(ctx, r) }()
	go func() { answers <- db.QueueNames(ctx, r) }()
	for range cap(answers) {
		select {
		case some := <-answers:
			names = append(names, some...)
		case <-ctx.Done(): // a locked SQLite file ignores the context, and the process ends now anyway
		}
	}
	return slices.DeleteFunc(names, func(name string) bool {
		return topology.ServerNamed(name) || !includeOwn && topology.Namespace(r.Namespace).Place(name) != ""
	})
}
