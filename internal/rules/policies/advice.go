package policies

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/driver/management"
)

// This file words a policy that Holdfast advises people to set. A hosted broker has no shell, so there are two forms: a
// command, and the fields of the form on RabbitMQ's management page.

// applyToLabels are the management page's words for what a policy applies to.
var applyToLabels = map[string]string{"queues": "All Queues", "quorum_queues": "Quorum Queues"}

// needsEscape matches the characters that a shell's quoting would change.
var needsEscape = regexp.MustCompile(`[\x00-\x20'\x7f]`)

// Literal returns a regular expression that matches name, for a policy's pattern. It reads the same in a shell's quotes
// and on the management page.
func Literal(name string) string {
	return needsEscape.ReplaceAllStringFunc(regexp.QuoteMeta(name), func(c string) string { return fmt.Sprintf(`\x%02x`, c) })
}

// Command returns the rabbitmqctl command that sets p. Show it together with [Fields].
func Command(p management.Policy) string {
	command := "rabbitmqctl set_policy -p " + textfmt.ShellWord(p.VHost) + " --apply-to " + p.ApplyTo
	if p.Priority != 0 {
		command += fmt.Sprint(" --priority ", p.Priority)
	}
	return command + " " + textfmt.ShellOperands(p.Name, p.Pattern, jsonText(p.Definition))
}

// Fields returns p as the form of the management page takes it. Names are quoted, because the text may end up in a
// shell.
func Fields(p management.Policy) string {
	var definition []string
	for _, key := range slices.Sorted(maps.Keys(p.Definition)) {
		definition = append(definition, textfmt.ShellWord(key)+" = "+fieldValue(p.Definition[key]))
	}
	return fmt.Sprintf("virtual host %s, name %s, pattern %s, apply to %s, priority %d, definition %s",
		textfmt.ShellWord(p.VHost), textfmt.ShellWord(p.Name), textfmt.ShellWord(p.Pattern),
		cmp.Or(applyToLabels[p.ApplyTo], p.ApplyTo), p.Priority, strings.Join(definition, ", "))
}

// fieldValue words a value of a policy's definition, with the type that a person must choose in the form. It omits the
// default type, String.
func fieldValue(value any) string {
	switch v := value.(type) {
	case string:
		if v == "" {
			return "(empty)"
		}
		return textfmt.ShellWord(v)
	case bool:
		return fmt.Sprint(v, " (Boolean)")
	case []any:
		return textfmt.ShellWord(jsonText(v)) + " (List)"
	}
	return textfmt.ShellWord(jsonText(value)) + " (Number)"
}

func jsonText(value any) string {
	text, _ := json.Marshal(value) // it came as JSON
	return string(text)
}
