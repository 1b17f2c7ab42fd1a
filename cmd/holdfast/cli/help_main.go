package cli

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
)

// mainCommands are the commands that holdfast --help lists. That page must fit one screen.
var mainCommands = []struct{ name, summary string }{
	{"demo", "Watch Holdfast handle failing orders; needs no broker"},
	{"console", "See a broker's dead letters in your browser"},
	{"doctor", "Find what is wrong with a broker, and what to do about it"},
	{"consume", "Consume a queue with retries, for a service in any language"},
	{"serve", "Watch queues, send alerts, and keep failed messages in a database"},
	{"queue", "Show the state of each queue; pause, resume or limit it"},
	{"parked", "Show which messages failed, and why"},
	{"show", "Show everything about one failed message"},
	{"replay", "Send failed messages back to their queue"},
	{"discard", "Remove failed messages"},
}

func (p helpPage) writeMain() {
	fmt.Fprintln(p.out, wrap("", "Holdfast takes care of messages that a consumer could not process.", p.width))
	var lines []string
	for _, cmd := range mainCommands {
		lines = append(lines, wrap(fmt.Sprintf("  %-9s", cmd.name), cmd.summary, p.width))
	}
	p.section("Usage: holdfast COMMAND [flags]", strings.Join(lines, "\n"))
	fmt.Fprint(p.out, "\nName your broker:  export HOLDFAST_BROKER=amqp://user:password@host/vhost\n",
		"One command:       holdfast COMMAND --help\n",
		"All commands:      holdfast help --all\n",
		"\nManual: ", cmdutil.DocsURL, "README.md\n")
}

// newHelpCommand returns cobra's own help command, which can complete the names of commands. It does not leave that
// command in root: cobra adds it again when root runs.
func newHelpCommand(root *cobra.Command) *cobra.Command {
	root.InitDefaultHelpCmd()
	commands := root.Commands()
	help := commands[len(commands)-1] // it was just appended, and sorting is turned off
	root.RemoveCommand(help)
	return help
}
