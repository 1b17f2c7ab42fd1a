// Package movehint writes the command that gives destinations of an outbox to another broker. Relays log it, and
// holdfast outbox status prints it.
package movehint

import (
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/store"
)

// Step returns the end of a sentence: what the command needs, a colon, and the command.
func Step(rows store.Outbox, to store.Broker, destinations ...string) string {
	var args []string
	for _, name := range destinations {
		args = append(args, "--destination", name)
	}
	args = append(args, "--kind", to.Kind)
	if to.VirtualHost != "" {
		args = append(args, "--vhost", to.VirtualHost)
	}
	needs := ", with this database in HOLDFAST_STORE"
	flags := rows.CommandFlags()
	if slices.Contains(flags, "--store") {
		needs = ""
	}
	args = append(args, flags...)
	for i, arg := range args {
		args[i] = textfmt.ShellWord(arg)
	}
	return "run" + needs + ": holdfast outbox move " + strings.Join(args, " ")
}
