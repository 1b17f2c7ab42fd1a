package main

import (
	_ "embed"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"text/template"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"
	"github.com/spf13/pflag"

	"github.com/holdfast-mq/holdfast/internal/cli"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
)

// minSharedUses is how many commands must have a flag for the page to describe it only once.
const minSharedUses = 4

//go:embed reference.tmpl
var referenceTemplate string

var pageURL = regexp.MustCompile(regexp.QuoteMeta(cmdutil.DocsURL) + `([a-z/-]+\.md)`)

// reference returns the content of docs/reference/commands.md. It runs in this package's folder.
func reference() (string, error) {
	variables, err := variableRows(os.DirFS("../.."))
	if err != nil {
		return "", err
	}
	root := newRoot()
	page := struct{ Index, Global, Shared, Commands, Variables string }{
		Index: commandIndex(root), Global: flagTable(root.PersistentFlags()), Variables: variables,
	}
	commands := slices.DeleteFunc(visibleCommands(root)[1:], func(cmd *cobra.Command) bool {
		return cmd.Parent().Name() == "completion" // a page of cobra's own text for each shell
	})
	shared := sharedFlags(commands)
	page.Shared = flagTable(shared)
	for _, cmd := range commands {
		description, err := describeCommand(cmd)
		if err != nil {
			return "", err
		}
		page.Commands += description + describeFlags(cmd, shared)
	}
	var out strings.Builder
	err = template.Must(template.New("").Parse(referenceTemplate)).Execute(&out, page)
	return pageURL.ReplaceAllString(strings.TrimSpace(out.String()), "[$1](../$1)") + "\n", err
}

// commandIndex returns a table row for each heading of holdfast help --all.
func commandIndex(root *cobra.Command) (rows string) {
	for _, group := range root.Groups() {
		var links []string
		for _, cmd := range root.Commands() {
			if cmd.GroupID == group.ID {
				links = append(links, fmt.Sprintf("[%s](#holdfast-%[1]s)", cmd.Name()))
			}
		}
		rows += fmt.Sprintf("| %s | %s |\n", strings.TrimSuffix(group.Title, ":"), strings.Join(links, ", "))
	}
	return rows
}

// flagKey tells apart flags with the same name and different meanings.
func flagKey(f *pflag.Flag) [3]string { return [3]string{f.Name, f.Usage, f.DefValue} }

func sharedFlags(commands []*cobra.Command) *pflag.FlagSet {
	shared, uses := new(pflag.FlagSet), map[[3]string]int{}
	shared.SortFlags = true
	for _, cmd := range commands {
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
			uses[flagKey(f)]++
			if uses[flagKey(f)] == minSharedUses && shared.Lookup(f.Name) == nil {
				shared.AddFlag(f)
			}
		})
	}
	return shared
}

// Cobra writes a whole page for a command. A section needs neither its subheadings nor its links.
var pageOnlyParts = regexp.MustCompile(`(?s)### Synopsis\n\n|### Options.*`)

func describeCommand(cmd *cobra.Command) (string, error) {
	var page strings.Builder
	err := doc.GenMarkdown(cmd, &page)
	text := strings.Replace(pageOnlyParts.ReplaceAllString(page.String(), ""), "### Examples\n\n", "", 1)
	text = strings.Replace(text, "```\n"+cmd.UseLine()+"\n```", "Usage: `"+cmd.UseLine()+"`", 1)
	if cmd.Parent().HasParent() {
		text = "#" + text
	}
	return text, err
}

// describeFlags lists the command's own flags, and only names the shared and inherited ones.
func describeFlags(cmd *cobra.Command, shared *pflag.FlagSet) (text string) {
	own := new(pflag.FlagSet)
	var common, inherited []string
	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
		switch other := shared.Lookup(f.Name); {
		case f.Hidden, f.Name == "help":
		case other != nil && flagKey(other) == flagKey(f):
			common = append(common, "`--"+f.Name+"`")
		default:
			own.AddFlag(f)
		}
	})
	cmd.InheritedFlags().VisitAll(func(f *pflag.Flag) {
		if cmd.Root().PersistentFlags().Lookup(f.Name) == nil {
			inherited = append(inherited, "`--"+f.Name+"`")
		}
	})
	if names := cli.CommonFlags(cmd); len(names) > 0 {
		text = "Common flags: `--" + strings.Join(names, "`, `--") + "`.\n\n"
	}
	if own.HasFlags() {
		text += flagTable(own) + "\n"
	}
	if len(common) > 0 {
		text += "[Shared flags](#shared-flags): " + strings.Join(common, ", ") + ".\n\n"
	}
	if len(inherited) > 0 {
		text += "From `" + cmd.Parent().Name() + "`: " + strings.Join(inherited, ", ") + ".\n\n"
	}
	return text
}

// flagTable turns the flags' help into a table, which wraps to the reader's window.
func flagTable(flags *pflag.FlagSet) string {
	table := "| flag | meaning |\n|---|---|\n"
	for line := range strings.Lines(flags.FlagUsages()) {
		name, usage, _ := strings.Cut(strings.TrimSpace(line), "  ")
		table += "| `" + name + "` | " + markdownEscapes.Replace(strings.TrimSpace(usage)) + " |\n"
	}
	return table
}
