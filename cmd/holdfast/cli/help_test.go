package cli

import (
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
)

var (
	escapeSequence = regexp.MustCompile("\x1b\\[\\d+m")
	exampleCommand = regexp.MustCompile(`(?:^| )holdfast ((?:'[^']*'|"[^"]*"|[^'"|<>#\n])*)`)
	shellWord      = regexp.MustCompile(`(?:'[^']*'|"[^"]*"|[^'" ])+`)
)

func TestHelp_of_every_command(t *testing.T) {
	t.Parallel()
	f := newFake(t).terminal()
	walkCommands(NewRoot(Env{}), func(cmd *cobra.Command) {
		if cmd.HasParent() && !cmd.IsAvailableCommand() {
			return
		}
		name := cmd.CommandPath()
		help := escapeSequence.ReplaceAllString(f.run(strings.Fields(pathOf(cmd)+" --help")...).out, "")
		if !strings.Contains(cmd.Example, name) || !strings.Contains(help, "Examples:\n"+cmd.Example) {
			t.Errorf("%s has no example", name)
		}
		if opening, _, _ := strings.Cut(help, "\nExamples:\n"); strings.Count(opening, "\n") > 2 {
			t.Errorf("%s does not start with its examples:\n%s", name, opening)
		}
		for line := range strings.SplitSeq(strings.Replace(help, cmd.Example, "", 1), "\n") { // people copy examples, so those stay whole
			if utf8.RuneCountInString(line) > f.env.Width && len(strings.Fields(line)) > 1 {
				t.Errorf("%s: too wide: %s", name, line)
			}
		}
		if strings.Count(help, "docs/") != strings.Count(help, cmdutil.DocsURL) {
			t.Errorf("%s names a page without its URL", name)
		}
		cmd.InheritedFlags() // merges them
		cmd.Flags().VisitAll(func(flag *pflag.Flag) {
			if n := len(regexp.MustCompile(`(?m)^  (    |-., )--`+flag.Name+`[\s\[]`).FindAllString(help, -1)); n != 1 {
				t.Errorf("%s lists --%s %d times", name, flag.Name, n)
			}
		})
	})
}

func TestHelp_examples_are_valid_command_lines(t *testing.T) {
	t.Parallel()
	walkCommands(NewRoot(Env{}), func(shown *cobra.Command) {
		for _, example := range exampleCommand.FindAllStringSubmatch(strings.ReplaceAll(shown.Example, "\\\n", ""), -1) {
			words := shellWord.FindAllString(example[1], -1)
			for i, word := range words {
				words[i] = strings.Trim(word, `'"`)
			}
			cmd, rest, err := newRootWithDurations(Env{}).Find(words)
			for _, check := range []func() error{
				func() error { return cmd.ParseFlags(rest) }, func() error { return cmd.ValidateArgs(cmd.Flags().Args()) }, cmd.ValidateRequiredFlags, cmd.ValidateFlagGroups,
			} {
				if err == nil {
					err = check()
				}
			}
			if err != nil {
				t.Errorf("holdfast %s: %v", example[1], err)
			}
		}
	})
}

func TestHelp_begins_with_the_common_flags(t *testing.T) {
	t.Parallel()
	help := newFake(t).run("replay", "--help").out
	if !regexp.MustCompile(`(?s)Examples:.*\nCommon flags:\n +--dry-run.*\nDetails:\n.*starts afresh.*\nSelect:\n +--id.*\nOther libraries:.*\nGlobal flags:\n  -o, --output`).MatchString(help) {
		t.Error(help)
	}
}

func TestHelp_with_many_flags_opens_briefly_and_picks_a_few(t *testing.T) {
	t.Parallel()
	const manyFlags, mostCommon, mostOpening = 18, 8, 320 // five flags are global
	f := newFake(t)
	listedFlag := regexp.MustCompile(`(?m)^  (    |-., )--`)
	walkCommands(NewRoot(Env{}), func(cmd *cobra.Command) {
		help := f.run(strings.Fields("help " + pathOf(cmd))...).out
		if !cmd.IsAvailableCommand() || len(listedFlag.FindAllString(help, -1)) < manyFlags {
			return
		}
		if opening, _, _ := strings.Cut(help, "\nExamples:"); len(opening) > mostOpening {
			t.Errorf("%s opens with %d characters", cmd.CommandPath(), len(opening))
		}
		_, common, _ := strings.Cut(help, "\nCommon flags:\n")
		common, _, _ = strings.Cut(common, "\n\n")
		if n := len(listedFlag.FindAllString(common, -1)); n == 0 || n > mostCommon || n != len(CommonFlags(cmd)) {
			t.Errorf("%s shows %d common flags for %q", cmd.CommandPath(), n, CommonFlags(cmd))
		}
	})
}

func TestFlags_work_by_their_short_and_their_long_names(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.want(f.run("--version"), cmdutil.ExitOK, f.run("version").out)
	f.parkMany(2)
	f.want(f.run("replay", "orders", "--refuse-keys", "-y"), cmdutil.ExitUsage, "has no value")
	f.want(f.run("messages", "-orders"), cmdutil.ExitUsage, "write NOT")
	f.want(f.run("plan", "show", "1", "--body", "--wait"), cmdutil.ExitUsage, "none of the others")
	f.want(f.run("discard", "orders", "-y", "-o", "json"), cmdutil.ExitOK, `"moved":2`)
	for line, name := range map[string]string{
		"plan start --wait=1m": "wait", "plan show --wait": "wait", "doctor --watch": "watch", "erase -y": "yes", "relay --listen :1": "listen",
	} {
		cmd, rest, err := NewRoot(Env{}).Find(strings.Fields(line))
		if err == nil {
			err = cmd.ParseFlags(rest)
		}
		if err != nil || !cmd.Flags().Changed(name) || cmd.Flag(name).Name != name {
			t.Errorf("%s does not set --%s: %v", line, name, err)
		}
	}
}
