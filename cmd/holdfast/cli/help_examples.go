package cli

import (
	"strings"

	"github.com/spf13/cobra"
)

// examples has the example command lines of the commands that set no Example themselves. The key is a command's path,
// and each value is what follows that path. An empty value is the bare command.
var examples = map[string][]string{
	"":                 {"demo", "parked", "replay orders --dry-run"},
	"peek":             {"orders", "orders --filter 'body.qty>1' --limit 3", "orders --columns body.id,header.tenant -o csv > orders.csv"},
	"show":             {"17", "orders 892b338c", "17 --body > order.json"},
	"answer":           {`prices 892b338c --body '{"price":12}'`},
	"resume":           {"orders", "orders --rate 50"},
	"logout":           {"", "https://ops.example.com/holdfast"},
	"groups show":      {"5b0c"},
	"groups join":      {"91de 5b0c --why 'the same timeout'"},
	"groups part":      {"91de --why 'another cause after all'"},
	"plan list":        {"", "-o csv > plans.csv"},
	"plan show":        {"42", "42 --wait", "42 --troubled"},
	"plan start":       {"42 --wait", "42 --after-release"},
	"plan approve":     {"42"},
	"plan rate":        {"42 100"},
	"plan undo":        {"42 --why 'those were real orders'"},
	"plan deployed":    {"orders 1.44"},
	"plan pause":       {"42 --why 'the database is slow'"},
	"plan cancel":      {"42 --why 'wrong group'"},
	"store":            {"status"},
	"store status":     {"", "--recount"},
	"store reread":     {""},
	"outbox":           {"status", "list --class unrouted"},
	"outbox status":    {"", "-o json"},
	"outbox show":      {exampleRowID},
	"inbox":            {"prune --consumer billing --queue orders"},
	"setaside":         {"", "list --consumer billing"},
	"setaside reasons": {""},
	"setaside list":    {"--consumer billing --since 2h"},
	"setaside show":    {exampleRowID},
	"setaside drop":    {exampleRowID},
	"topology":         {"check orders.json billing.json"},
	"version":          {"", "-o json"},
	"help":             {"replay", "--all"},
	"completion":       {"bash > ~/.local/share/bash-completion/completions/holdfast"},
}

const exampleRowID = "0193a5c2-7b1e-7c3d-9f20-5d8e4a6b1c07"

// exampleOf returns the entry of cmd in examples, laid out as cobra's Example.
func exampleOf(cmd *cobra.Command) string {
	var lines []string
	for _, rest := range examples[pathOf(cmd)] {
		lines = append(lines, "  "+strings.TrimSpace(cmd.CommandPath()+" "+rest))
	}
	return strings.Join(lines, "\n")
}
