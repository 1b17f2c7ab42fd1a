package storesession

import (
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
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

// Command returns a command for the user to paste. A database's URL may have a password, so it gets a
// placeholder: without the flag, the command might act on another store.
func (p *printer) Command(verb string, f failures.Filter, flags ...string) string {
	url := p.flags.URL
	if url != "" && p.consoleURL == "" && !IsSQLite(url) {
		url = "URL"
	}
	flags = slices.Concat(flags, cmdutil.FlagArgs("store", url), cmdutil.FlagArgs("schema", p.flags.Schema), cmdutil.FlagArgs("prefix", p.flags.Prefix))
	words := strings.Fields(textfmt.ShellOperands(filter.Operands(f.Parts())...))
	if slices.Contains(words, "--") {
		words, flags = flags, words
	}
	return strings.Join(slices.Concat([]string{"holdfast", verb}, words, flags), " ")
}

// ReplayCommand returns a replay command for the user to paste.
func (p *printer) ReplayCommand(f failures.Filter, flags ...string) string {
	words := filter.Operands(f.Parts())
	if len(words) > 0 && !filter.IsOperand(strings.TrimLeft(words[0], "-")) { // replay would take it for a queue
		return p.Command("replay", "", slices.Concat(cmdutil.FlagArgs("filter", words...), flags)...)
	}
	return p.Command("replay", f, flags...)
}

// NoteObstacles says what still stops a queue. on is serve's name for its broker, if the commands need that.
func (p *printer) NoteObstacles(all []queuestate.Obstacle, on string) {
	for _, o := range all {
		switch {
		case o.Verb == "":
			p.Notef("%s", o.Text)
		case strings.HasPrefix(o.Verb, "queue "):
			p.Notef("%s: %s %s", o.Text, p.Command(o.Verb, "", cmdutil.FlagArgs("on", on)...), o.Operands)
		case on != "", !p.HasBroker() && p.consoleURL == "":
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

// Suggest tells people what they can type next.
func (p *printer) Suggest(purpose, command string) {
	if !p.JSON() {
		p.Notef("%-15s%s", purpose+":", command)
	}
}

// LineType begins each object of --output json.
type LineType struct {
	Type string `json:"type"`
}

// EmitIfJSON writes v if the output is JSON. Run notices a write that has failed.
func (p *printer) EmitIfJSON(v any) {
	if !p.JSON() {
		return
	}
	if err := p.EmitJSON(v); err != nil {
		p.Warnf("a line of the output is missing: %v", err)
	}
}

// PrintRows writes a table if the output is text, without the columns that are empty.
func (p *printer) PrintRows(t render.Table, elastic ...string) {
	if p.JSON() || len(t.Rows) == 0 {
		return
	}
	for i, head := range slices.Backward(slices.Clone(t.Headers)) {
		if !slices.ContainsFunc(t.Rows, func(row []string) bool { return row[i] != "" }) {
			t.DropColumn(head)
		}
	}
	for i, head := range t.Headers {
		if slices.Contains(elastic, head) {
			t.Shrinkable = append(t.Shrinkable, i)
		}
		for _, row := range t.Rows {
			row[i] = render.Printable(row[i])
		}
	}
	_ = p.PrintTable(&t) // Run notices it
}

// ReportAction reports an action.
func (p *printer) ReportAction(verb, id, text string) error {
	return p.PrintResult(struct {
		LineType
		Verb string `json:"verb"`
		ID   string `json:"id,omitempty"`
	}{LineType{"result"}, verb, id}, render.Printable(text), 0, 0)
}
