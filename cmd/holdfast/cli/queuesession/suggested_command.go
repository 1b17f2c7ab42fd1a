package queuesession

import (
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// SuggestedCommand returns a command for the user to paste. verb is the command's name, and may have flags after it.
// The result repeats the flags that decide which messages are found: those of where, the namespace, and the names of
// the site's own headers.
func SuggestedCommand(r *cmdutil.Runtime, verb string, where Flags, operands ...string) string {
	text := "holdfast " + verb
	name, _, _ := strings.Cut(verb, " ")
	takesFilterOperands := slices.Contains([]string{"replay", "discard", "export"}, name)
	if takesFilterOperands && !strings.Contains(verb, " --filter ") && lookLikeSelection(operands) {
		text += " " + anyQueueFilter // A queue called 42 or a:b would be read as a selection.
	}
	if where.Shared {
		text += " --shared"
	}
	if where.From != "" {
		text += " --from " + textfmt.ShellWord(where.From)
	}
	if where.AllowSideEffects {
		text += " --allow-side-effects"
	}
	text += OwnHeaderArgs(r)
	if r.Namespace != app.DefaultNamespace {
		text += " --namespace " + textfmt.ShellWord(r.Namespace)
	}
	return strings.TrimSpace(text + " " + textfmt.ShellOperands(operands...))
}

// OwnHeaderArgs returns the flags, such as --error-header, with which the user has named the headers of their own retry
// code. Each has a space before it. A suggested command must repeat them, because the groups and queues of messages
// depend on them.
func OwnHeaderArgs(r *cmdutil.Runtime) (text string) {
	custom := r.Formats.Custom()
	args := slices.Concat(
		cmdutil.FlagArgs("error-header", custom.Error...), cmdutil.FlagArgs("origin-header", custom.Origin...),
		cmdutil.FlagArgs("counter-header", custom.Counter...), cmdutil.FlagArgs("payload-field", custom.Payload...),
	)
	for _, arg := range args {
		text += " " + arg
	}
	return text
}
