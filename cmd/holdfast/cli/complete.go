package cli

import (
	"context"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storesession"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/topology"
)

// completionTimeout is how long Tab may block a shell.
var completionTimeout = 2 * time.Second

// asksForCompletion reports whether a shell's completion script has started this process.
func asksForCompletion(args []string) bool {
	return slices.Contains(args, cobra.ShellCompRequestCmd) || slices.Contains(args, cobra.ShellCompNoDescRequestCmd)
}

// addCompletion makes the shell complete queue names for cmd and its subcommands. It finds out where a queue's name
// belongs from each command's usage line and from the names of its flags, so there is no list of commands here.
// [completerFor] says which usage lines it understands.
func addCompletion(r *cmdutil.Runtime, cmd *cobra.Command) {
	for _, name := range []string{"queue", "to-queue", "reply-to", "ingest", "from"} {
		includeHoldfastQueues := name == "from" // --from may name one of Holdfast's own queues, such as orders.parked
		// This fails for a flag that cmd does not have.
		_ = cmd.RegisterFlagCompletionFunc(name, func(cmd *cobra.Command, _ []string, typed string) ([]string, cobra.ShellCompDirective) {
			return completionsWithPrefix(typed, "", completeQueueNames(r, cmd, includeHoldfastQueues)), cobra.ShellCompDirectiveNoFileComp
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

// completerFor returns the function that completes a command's operands, or nil if they name no queue. operands is the
// usage line after the command's name. In it, Q is one queue, Q… is several, and FILTER is a search, which may have a
// term such as queue:orders.
func completerFor(r *cmdutil.Runtime, operands string) func(cmd *cobra.Command, args []string, typed string) []string {
	const queueTerm = "queue:"
	const includeHoldfastQueues = false
	takesSeveralQueues := strings.Contains(operands, "Q…")
	switch {
	case strings.Contains(operands, "FILTER"):
		return func(cmd *cobra.Command, _ []string, typed string) []string {
			if !strings.HasPrefix(typed, queueTerm) {
				return nil
			}
			return completionsWithPrefix(typed, queueTerm, completeQueueNames(r, cmd, includeHoldfastQueues))
		}
	case takesSeveralQueues, operands == "Q", strings.HasSuffix(operands, "Q ID"):
		return func(cmd *cobra.Command, args []string, typed string) []string {
			if len(args) > 0 && !takesSeveralQueues {
				return nil
			}
			return completionsWithPrefix(typed, "", completeQueueNames(r, cmd, includeHoldfastQueues))
		}
	}
	return nil
}

// completionsWithPrefix returns prefix+name for each name that continues what the user has typed. It leaves out names
// that look like a flag or need quotes. Any user of the broker may choose a queue's name, and each shell's script
// treats special characters in its own way.
func completionsWithPrefix(typed, prefix string, names []string) (words []string) {
	for _, name := range names {
		ascii := strings.Map(asASCII, name)
		needsQuotes := textfmt.ShellWord(ascii) != ascii // also true for an empty name
		if !needsQuotes && name[0] != '-' && strings.HasPrefix(prefix+name, typed) {
			words = append(words, prefix+name)
		}
	}
	slices.Sort(words)
	return slices.Compact(words)
}

// asASCII turns a letter of any alphabet into 'a'. ShellWord would quote a name such as "büro", although a shell does
// not need that.
func asASCII(r rune) rune {
	if unicode.IsLetter(r) {
		return 'a'
	}
	return r
}

// completeQueueNames returns the queue names that RabbitMQ's management API and the failure store report within
// completionTimeout. includeHoldfastQueues adds the queues that Holdfast creates, such as orders.parked. It does not
// open the broker, because that would start an embedded one.
func completeQueueNames(r *cmdutil.Runtime, cmd *cobra.Command, includeHoldfastQueues bool) (names []string) {
	ctx, cancel := context.WithTimeout(cmd.Context(), completionTimeout)
	defer cancel()
	flagValue := func(name string) string {
		value, _ := cmd.Flags().GetString(name) // empty if cmd has no such flag
		return value
	}
	api := cmdutil.ManagementFlags{URL: flagValue("management")}
	db := storesession.Flags{StoreFlags: cmdutil.StoreFlags{URL: flagValue("store"), Schema: flagValue("schema"), Prefix: flagValue("prefix")}}
	answers := make(chan []string, 2)
	go func() { answers <- api.QueueNames(ctx, r) }()
	go func() { answers <- db.QueueNames(ctx, r) }()
	for range cap(answers) { // one from each goroutine
		select {
		case answer := <-answers:
			names = append(names, answer...)
		case <-ctx.Done(): // a locked SQLite file ignores the context, and the process ends now anyway
		}
	}
	return slices.DeleteFunc(names, func(name string) bool {
		if topology.ServerNamed(name) { // such as amq.gen-…
			return true
		}
		return !includeHoldfastQueues && topology.Namespace(r.Namespace).Place(name) != "" // Place is "" for others' queues
	})
}
