package cli

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
)

// The help is as wide as the terminal, within these bounds.
const (
	minHelpWidth = 60
	maxHelpWidth = 100
)

// addHelp replaces cobra's help with Holdfast's own layout. The root gets a short overview, unless the user asks for
// holdfast help --all.
func addHelp(root *cobra.Command, r *cmdutil.Runtime) {
	prepareHelp(root)
	help := newHelpCommand(root)
	listsAll := help.Flags().Bool("all", false, "list all commands")
	root.SetHelpFunc(func(cmd *cobra.Command, _ []string) {
		width := maxHelpWidth
		if terminalWidth := r.TextWidth(); terminalWidth != 0 {
			width = min(max(terminalWidth, minHelpWidth), maxHelpWidth)
		}
		page := helpPage{cmd.OutOrStdout(), width, r.Heading}
		if cmd.HasParent() || *listsAll {
			page.write(cmd)
			return
		}
		page.writeMain()
		// A mistyped command ends up here too, as in holdfast help replya.
		if err := unknownCommand(root, slices.Concat(root.Flags().Args(), help.Flags().Args()), nil); err != nil {
			cmdutil.PrintError(cmd.ErrOrStderr(), err)
		}
	})
}

// prepareHelp gives cmd and its subcommands their links to the manual and their examples.
func prepareHelp(cmd *cobra.Command) {
	cmd.Long = cmdutil.LinkDocs(cmd.Long)
	cmd.Flags().VisitAll(func(f *pflag.Flag) { f.Usage = cmdutil.LinkDocs(f.Usage) })
	cmd.Example = cmp.Or(cmd.Example, exampleOf(cmd))
	for _, sub := range cmd.Commands() {
		prepareHelp(sub)
	}
}

// helpPage writes the help of one command.
type helpPage struct {
	out     io.Writer
	width   int
	heading func(string) string // styles a section's title
}

// write prints the help of cmd. It starts with what most people came for: the examples, and the flags that they use.
func (p helpPage) write(cmd *cobra.Command) {
	fmt.Fprintln(p.out, wrap("", cmd.Short+".", p.width))
	// Cobra adds its own commands, such as completion, after prepareHelp has run. So those have no Example yet.
	p.section("Examples:", cmp.Or(cmd.Example, exampleOf(cmd)))
	usage := wrap("  ", cmd.UseLine(), p.width)
	if cmd.HasAvailableSubCommands() {
		usage += "\n  " + cmd.CommandPath() + " [command]"
	}
	p.section("Usage:", usage)
	firstTitle := plainFlagsTitle
	if len(CommonFlags(cmd)) > 0 {
		firstTitle = commonFlagsTitle
	}
	groups := groupFlags(cmd) // has a set for each title, even an empty one
	first := slices.IndexFunc(groups, func(group *pflag.FlagSet) bool { return group.Name() == firstTitle })
	p.section(firstTitle+":", p.flags(groups[first]))
	for _, group := range cmd.Groups() {
		p.section(group.Title, p.commands(cmd, group.ID))
	}
	p.section("Commands:", p.commands(cmd, ""))
	p.section("Details:", reflow(strings.TrimSpace(cmd.Long), p.width))
	for _, group := range slices.Delete(groups, first, first+1) {
		p.section(group.Name()+":", p.flags(group))
	}
	if cmd.HasAvailableSubCommands() {
		fmt.Fprintf(p.out, "\nFor more, run %s COMMAND --help.\n", cmd.CommandPath())
	}
	if !cmd.HasParent() {
		fmt.Fprintln(p.out, wrap("", cmdutil.LinkDocs("Environment variables and exit codes: docs/reference/commands.md"), p.width))
	}
}

func (p helpPage) section(title, text string) {
	if text != "" {
		fmt.Fprintf(p.out, "\n%s\n%s\n", p.heading(title), text)
	}
}

// commands lists the subcommands of parent that have this group id.
func (p helpPage) commands(parent *cobra.Command, group string) string {
	var lines []string
	for _, cmd := range parent.Commands() {
		if cmd.GroupID == group && (cmd.IsAvailableCommand() || cmd.Name() == "help") {
			lines = append(lines, wrap(fmt.Sprintf("  %-*s ", cmd.NamePadding(), cmd.Name()), cmd.Short, p.width))
		}
	}
	return strings.Join(lines, "\n")
}

// flags lists the flags of a group. It lays out pflag's lines anew, so that all groups have the same columns.
func (p helpPage) flags(group *pflag.FlagSet) string {
	const nameWidth = 28
	var lines []string
	for line := range strings.Lines(group.FlagUsages()) {
		// A line looks like "  -o, --output FORMAT   usage". Two spaces after the long name end the first column.
		start := strings.Index(line, "--")
		name, usage, _ := strings.Cut(line[start:], "  ")
		name = line[:start] + strings.TrimSuffix(name, "[=true|false]") // a switch needs no value
		if len(name) > nameWidth {                                      // a long name gets a line of its own
			lines = append(lines, name)
			name = ""
		}
		lines = append(lines, wrap(fmt.Sprintf("%-*s  ", nameWidth, name), usage, p.width))
	}
	return strings.Join(lines, "\n")
}

// reflow wraps each paragraph anew. Indented lines are tables or examples, and keep their layout.
func reflow(text string, width int) string {
	var lines []string
	paragraph := ""
	for line := range strings.SplitSeq(text+"\n", "\n") { // the added empty line ends the last paragraph
		if line != "" && line[0] != ' ' && line[0] != '\t' {
			paragraph += line + " "
			continue
		}
		if paragraph != "" {
			lines = append(lines, wrap("", paragraph, width))
		}
		paragraph = ""
		if lastGap := strings.LastIndex(line, "  "); lastGap >= 0 { // two spaces begin a column; wrap only the last one
			line = wrap(line[:lastGap+2], line[lastGap+2:], width)
		}
		lines = append(lines, line)
	}
	return strings.TrimRight(strings.Join(lines, "\n"), "\n")
}

// wrap puts text after prefix, and indents the following lines by the width of prefix. It does not break a long word,
// such as a URL.
func wrap(prefix, text string, width int) string {
	var out strings.Builder
	out.WriteString(prefix)
	indent := utf8.RuneCountInString(prefix)
	column := indent
	for word := range strings.FieldsSeq(text) {
		length := utf8.RuneCountInString(word)
		switch {
		case column == indent: // the first word needs no separator
		case column+1+length > width:
			out.WriteString("\n" + strings.Repeat(" ", indent))
			column = indent
		default:
			out.WriteByte(' ')
			column++
		}
		out.WriteString(word)
		column += length
	}
	return out.String()
}
