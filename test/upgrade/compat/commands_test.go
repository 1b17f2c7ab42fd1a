//go:build servers && unix

package compat

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli"
	"github.com/holdfast-mq/holdfast/internal/connection/settings"
)

const commandReference = "docs/reference/commands.md"

var (
	quoted      = regexp.MustCompile(`'[^'\n]*'|"[^"\n$]*"`)
	commandLine = regexp.MustCompile(`(?m)(?:^|[|;&(]|\$ |=\S+ ) *holdfast ([^|;&)#\n]+)`)
	flagWord    = regexp.MustCompile(`^(--[a-z][a-z-]*|-[a-z])(=|$)`)
	commandWord = regexp.MustCompile(`^[a-z][a-z-]+$`)

	// These find the flags in the reference, under the heading of their command.
	commandHeading = regexp.MustCompile(`^#+ holdfast (.*)`)
	flagsOfALine   = regexp.MustCompile("^\\| `[^`]*`|^(Common flags|\\[Shared flags|From `).*")
	namedFlag      = regexp.MustCompile(`--[a-z][a-z-]*`)
)

// checkCommands looks up the commands and flags of each command line in the pages, and all those of the reference.
func (r *release) checkCommands(t *testing.T) (findings []string) {
	root := cli.NewRoot(cli.Env{Getenv: noVariables})
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	check := func(page, line string) {
		for _, name := range missingNames(root, line) {
			findings = append(findings, page+": "+name+" is gone")
		}
	}
	for _, s := range r.samplesIn(t, "sh", "", inline) {
		script := quoted.ReplaceAllString(strings.ReplaceAll(s.text, "\\\n", " "), "TEXT")
		for _, line := range commandLine.FindAllStringSubmatch(script, -1) {
			check(s.page, line[1])
		}
	}
	reference := read(t, r.dir, commandReference)
	command := ""
	for line := range strings.Lines(reference) {
		if heading := commandHeading.FindStringSubmatch(line); heading != nil {
			command = heading[1]
		}
		if command != "" {
			check(commandReference, command+" "+strings.Join(namedFlag.FindAllString(flagsOfALine.FindString(line), -1), " "))
		}
	}
	return findings
}

// missingNames returns the commands and flags of a command line that do not exist. It runs nothing.
func missingNames(root *cobra.Command, line string) (missing []string) {
	words := strings.Fields(line)
	cmd, rest, _ := root.Find(words) // it returns the deepest command that exists
	takesOperands := cmd.Runnable() && strings.Contains(cmd.Use, " ")
	if len(rest) > 0 && commandWord.MatchString(rest[0]) && !takesOperands {
		return []string{cmd.CommandPath() + " " + rest[0]}
	}
	cmd.InitDefaultHelpFlag()
	for _, word := range rest {
		if word == "--" {
			break
		}
		if flag := flagWord.FindStringSubmatch(word); flag != nil && !hasFlag(cmd, flag[1]) {
			missing = append(missing, fmt.Sprintf("%s of %s", flag[1], cmd.CommandPath()))
		}
	}
	return missing
}

func hasFlag(cmd *cobra.Command, flag string) bool {
	if name, isLong := strings.CutPrefix(flag, "--"); isLong {
		return cmd.Flag(name) != nil
	}
	return cmd.Flags().ShorthandLookup(flag[1:]) != nil
}

func noVariables(string) string { return "" }

// wrongSetting matches a mistake in a settings file's names or types. The samples are parts of files, and name secrets
// that are not here, so they may have other mistakes.
var wrongSetting = regexp.MustCompile(`.*(has no such setting|must be).*`)

// checkSettings lets the sidecar's or serve's parser read each sample of YAML.
func (r *release) checkSettings(t *testing.T) (findings []string) {
	// This mistake keeps a command from connecting, and shows that wrongSetting fits the parser's words.
	const planted = "planted_mistake"
	for _, s := range r.samplesIn(t, "yaml") {
		if strings.Contains(s.text, "scrape_configs:") { // for Prometheus
			continue
		}
		var mistakes string
		switch text := s.text + planted + ": 1\n"; s.page {
		case "docs/run/deploy.md": // for Helm
			continue
		case "docs/consume/sidecar.md", "docs/outbox/outbox.md":
			var out strings.Builder
			args := []string{"consume", "--check", "--config", write(t, t.TempDir(), "queues.yaml", text)}
			cli.Run(t.Context(), cli.Env{Args: args, Stdout: &out, Stderr: &out, Getenv: noVariables})
			mistakes = out.String()
		default:
			mistakes = fmt.Sprint(new(app.ServeConfig).Read(&settings.File{Getenv: noVariables}, []byte(text)))
		}
		wrong := wrongSetting.FindAllString(mistakes, -1)
		plantedLine := fmt.Sprintf(":%d: ", strings.Count(s.text, "\n")+1)
		others := slices.DeleteFunc(slices.Clone(wrong), func(mistake string) bool { return strings.Contains(mistake, plantedLine) })
		if len(others) == len(wrong) {
			t.Errorf("%s: the parser does not report %s: %s", s.page, planted, mistakes)
		}
		for _, mistake := range others {
			findings = append(findings, s.page+": "+mistake)
		}
	}
	return findings
}
