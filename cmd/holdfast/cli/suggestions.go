package cli

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// This file answers an unknown command with what the user may have meant. For example, holdfast redrive orders
// is answered with holdfast replay orders. usual_words.go has the tables of such words. A command line may contain a
// password, so these errors are careful about what they quote.

// hasWord reports whether word is in a list of words that spaces separate.
func hasWord(words, word string) bool { return slices.Contains(strings.Fields(words), word) }

// rejectUnknownCommands makes each parent in commandHints answer an unknown subcommand with a suggestion.
func rejectUnknownCommands(root *cobra.Command, commandLine []string) {
	for _, cmd := range append([]*cobra.Command{root}, root.Commands()...) {
		if suggestsCommands(cmd) {
			cmd.SuggestionsMinimumDistance = root.SuggestionsMinimumDistance
			cmd.Args = func(cmd *cobra.Command, operands []string) error {
				if namesQueue(cmd, operands) {
					return nil
				}
				return unknownCommand(cmd, operands, commandLine)
			}
		}
	}
}

// namesQueue reports whether the command line is holdfast queue NAME. A word such as list does not count as a name,
// because it is more likely meant as a subcommand.
func namesQueue(cmd *cobra.Command, operands []string) bool {
	return pathOf(cmd) == "queue" && len(operands) == 1 && len(commandsMeantBy(cmd, operands[0])) == 0
}

// suggestsCommands reports whether commandHints has suggestions for the subcommands of cmd.
func suggestsCommands(cmd *cobra.Command) bool {
	return slices.ContainsFunc(commandHints, func(hint commandHint) bool { return hint.parent == pathOf(cmd) })
}

// unknownCommand returns the error for a first operand that is no subcommand of parent, or nil without operands. Unlike
// cobra's error, it does not quote the word, which may be a URL with a password.
func unknownCommand(parent *cobra.Command, operands, commandLine []string) error {
	if len(operands) == 0 {
		return nil
	}
	text := "there is no such command: see holdfast help --all"
	if parent.HasParent() {
		text = "there is no such command: see " + parent.CommandPath() + " --help"
	}
	word := operands[0]
	otherArgs := without(without(commandLine, parent.CalledAs()), word)
	meant := commandsMeantBy(parent, word)
	if word == "dlq" && len(operands) > 1 { // in dlq redrive orders, the second word says what is meant
		if verbs := commandsMeantBy(parent, operands[1]); len(verbs) > 0 {
			meant = verbs
			otherArgs = without(otherArgs, operands[1])
		}
	}
	similar := parent.SuggestionsFor(word) // by spelling; an empty word is a prefix of all commands
	if len(meant) == 0 && len(similar) > 0 && word != "" {
		path := parent.CommandPath() + " "
		text += "\ndid you mean " + path + strings.Join(similar, " or "+path) + "?"
	}
	return errors.New(text + suggestionLines(meant, otherArgs))
}

// without returns words without the first occurrence of word.
func without(words []string, word string) []string {
	i := slices.Index(words, word)
	if i < 0 {
		return words
	}
	return slices.Concat(words[:i], words[i+1:])
}

// commandsMeantBy returns the entries of commandHints that fit word, typed after parent.
func commandsMeantBy(parent *cobra.Command, word string) (meant []commandHint) {
	for _, hint := range commandHints {
		if hint.parent == pathOf(parent) && (hasWord(hint.words, word) || hint.command == word) {
			meant = append(meant, hint)
		}
	}
	return meant
}

// suggestionLines returns a complete command line for each command in meant that accepts args, the user's other
// arguments. If no command accepts them, it points to the help of each instead.
func suggestionLines(meant []commandHint, args []string) string {
	var fitting, helpLines strings.Builder
	for _, hint := range meant {
		words := slices.Concat(strings.Fields(hint.command), args)
		cmd, rest, err := newRootWithDurations(Env{}).Find(words) // parsing sets flags, so each gets its own tree
		if err == nil && acceptsArgs(cmd, rest) {
			fmt.Fprintf(&fitting, "\n%s: holdfast %s", hint.purpose, quoteWithoutSecrets(cmd, words))
		} else {
			fmt.Fprintf(&helpLines, "\n%s: %s --help", hint.purpose, cmd.CommandPath())
		}
	}
	if fitting.Len() > 0 {
		return fitting.String()
	}
	return helpLines.String()
}

func acceptsArgs(cmd *cobra.Command, args []string) bool {
	if err := cmd.ParseFlags(args); err != nil {
		return false
	}
	operands := cmd.Flags().Args()
	// holdfast queue NAME would be valid, but it is left out, because queue show NAME is suggested already.
	return cmd.ValidateArgs(operands) == nil && !namesQueue(cmd, operands)
}

// plainValue matches values that are safe to repeat, such as names, filters and reasons. It allows neither @ nor =, so
// it matches no user:password@host and no NAME=VALUE.
var plainValue = regexp.MustCompile(`^[\pL\pN_./:*,<> -]*$`)

// quoteWithoutSecrets writes a command line for a shell, with placeholders for the values that may hold a secret.
func quoteWithoutSecrets(cmd *cobra.Command, words []string) string {
	var quoted []string
	previous := ""
	for _, word := range words {
		if flag, value, joined := strings.Cut(word, "="); joined && flagNamed(cmd, flag) != nil {
			quoted = append(quoted, flag+"="+quoteValue(flagNamed(cmd, flag), value))
		} else {
			quoted = append(quoted, quoteValue(flagNamed(cmd, previous), word))
		}
		previous = word
	}
	return strings.Join(quoted, " ")
}

// flagNamed returns nil unless word is --NAME for a flag of cmd.
func flagNamed(cmd *cobra.Command, word string) *pflag.Flag {
	if name, isFlag := strings.CutPrefix(word, "--"); isFlag {
		return cmd.Flag(name)
	}
	return nil
}

// quoteValue quotes one word for a shell, or returns a placeholder if the word may hold a secret. flag is the flag
// whose value this is, and nil for any other word.
func quoteValue(flag *pflag.Flag, value string) string {
	flagTakesURL := flag != nil && strings.Contains(flag.Usage, "`URL`") // pflag's name for the value is in backquotes
	switch {
	case strings.Contains(value, "://"), flagTakesURL:
		return "URL"
	case !plainValue.MatchString(value):
		return "VALUE"
	case strings.Contains(value, " "): // ShellWord may write a space as \x20
		return "'" + value + "'"
	}
	return textfmt.ShellWord(value)
}
