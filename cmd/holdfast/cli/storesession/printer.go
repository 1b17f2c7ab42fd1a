package storesession

import (
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// printer writes results, and suggests commands that reach the same store.
type printer struct {
	*cmdutil.Runtime
	flags      cmdutil.StoreFlags
	consoleURL string // empty for a database
}

// Printf writes a line of the result.
func (p *printer) Printf(format string, args ...any) {
	fmt.Fprintln(p.Stdout, render.Printable(fmt.Sprintf(format, args...)))
}

// PrintTitle writes a heading.
func (p *printer) PrintTitle(text string) { fmt.Fprintln(p.Stdout, p.Heading(render.Printable(text))) }

// Command returns a command for the user to paste. It repeats the flags that name the store, because without them the
// command might act on another one. A database's URL may have a password, so it becomes the placeholder URL.
func (p *printer) Command(verb string, f failures.Filter, flags ...string) string {
	url := p.flags.URL
	if url != "" && p.consoleURL == "" && !IsSQLite(url) {
		url = "URL"
	}
	flags = slices.Concat(flags,
		cmdutil.FlagArgs("store", url), cmdutil.FlagArgs("schema", p.flags.Schema), cmdutil.FlagArgs("prefix", p.flags.Prefix))
	operands := strings.Fields(textfmt.ShellOperands(filter.Operands(f.Parts())...))
	command := []string{"holdfast", verb}
	if slices.Contains(operands, "--") { // an operand starts with a minus, and no flag can follow "--"
		return strings.Join(slices.Concat(command, flags, operands), " ")
	}
	return strings.Join(slices.Concat(command, operands, flags), " ")
}

// ReplayCommand returns a replay command for the user to paste.
func (p *printer) ReplayCommand(f failures.Filter, flags ...string) string {
	words := filter.Operands(f.Parts())
	// The first operand of replay is a queue's name, unless it has the form of a filter. If it has not, use --filter.
	looksLikeQueue := len(words) > 0 && !filter.IsOperand(strings.TrimLeft(words[0], "-"))
	if looksLikeQueue {
		return p.Command("replay", "", slices.Concat(cmdutil.FlagArgs("filter", words...), flags)...)
	}
	return p.Command("replay", f, flags...)
}

// NoteObstacles prints what still stops or slows a queue, each with the command that helps. brokerName is the name of
// the queue's broker in the configuration of holdfast serve. It is empty unless the commands must say which broker they
// mean.
func (p *printer) NoteObstacles(obstacles []queuestate.Obstacle, brokerName string) {
	for _, o := range obstacles {
		hasNoConnection := !p.HasBroker() && p.consoleURL == ""
		switch {
		case o.Verb == "": // no command helps
			p.Notef("%s", o.Text)
		case strings.HasPrefix(o.Verb, "queue "): // these commands go through the store, and --on picks the broker
			p.Notef("%s: %s %s", o.Text, p.Command(o.Verb, "", cmdutil.FlagArgs("on", brokerName)...), o.Operands)
		case brokerName != "", hasNoConnection: // the command needs one particular broker, or the user has named none
			p.Notef("%s, with its broker in HOLDFAST_BROKER: holdfast %s %s", o.Text, o.Verb, o.Operands)
		default:
			p.Notef("%s: holdfast %s %s", o.Text, o.Verb, o.Operands)
		}
	}
}

// PlanCommand returns a plan new command for the user to paste.
func (p *printer) PlanCommand(f failures.Filter, flags ...string) string {
	return p.Command("plan new", f, append(flags, "--why REASON")...)
}

// Suggest prints a command that the user can type next, labelled with its purpose. It prints nothing with --output
// json.
func (p *printer) Suggest(purpose, command string) {
	if !p.JSON() {
		p.Notef("%-15s%s", purpose+":", command)
	}
}

// LineType is embedded first in the objects of --output json, and says which kind each is.
type LineType struct {
	Type string `json:"type"`
}

// EmitIfJSON writes v if the output is JSON. It only warns of an error, because [cmdutil.Execute] fails the command at
// its end if a write to a file or a pipe has failed.
func (p *printer) EmitIfJSON(v any) {
	if !p.JSON() {
		return
	}
	if err := p.EmitJSON(v); err != nil {
		p.Warnf("a line of the output is missing: %v", err)
	}
}

// PrintRows writes a table if the output is text, without the columns that are empty. shrinkable has the headers of the
// columns that may be cut to fit the terminal.
func (p *printer) PrintRows(t render.Table, shrinkable ...string) {
	if p.JSON() || len(t.Rows) == 0 {
		return
	}
	// Go from right to left, so that dropping a column does not shift those still to check.
	for i, head := range slices.Backward(slices.Clone(t.Headers)) {
		if !slices.ContainsFunc(t.Rows, func(row []string) bool { return row[i] != "" }) {
			t.DropColumn(head)
		}
	}
	for i, head := range t.Headers {
		if slices.Contains(shrinkable, head) {
			t.Shrinkable = append(t.Shrinkable, i)
		}
		for _, row := range t.Rows {
			row[i] = render.Printable(row[i])
		}
	}
	_ = p.PrintTable(&t) // as in EmitIfJSON, cmdutil.Execute notices a failed write
}

// ReportAction prints the result of an action that has succeeded: verb and id in JSON, or else text.
func (p *printer) ReportAction(verb, id, text string) error {
	const kept, missing = 0, 0 // nothing was left undone
	return p.PrintResult(struct {
		LineType
		Verb string `json:"verb"`
		ID   string `json:"id,omitempty"`
	}{LineType{"result"}, verb, id}, render.Printable(text), kept, missing)
}
