package policies

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/doctor/management"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// applyToLabels are the management page's words for what a policy applies to.
var applyToLabels = map[string]string{"queues": "All Queues", "quorum_queues": "Quorum Queues"}

// needsEscape matches the characters that a shell's quoting would change.
var needsEscape = regexp.MustCompile(`[\x00-\x20'\x7f]`)

// Literal returns a pattern for a name that reads the same in a shell's quotes and on the management page.
func Literal(name string) string {
	return needsEscape.ReplaceAllStringFunc(regexp.QuoteMeta(name), func(c string) string { return fmt.Sprintf(`\x%02x`, c) })
}

// Command returns the line that sets p, for those with a shell on the broker. Give [Fields] with it.
func Command(p management.Policy) string {
	command := "rabbitmqctl set_policy -p " + textfmt.ShellWord(p.VHost) + " --apply-to " + p.ApplyTo
	if p.Priority != 0 {
		command += fmt.Sprint(" --priority ", p.Priority)
	}
	return command + " " + textfmt.ShellOperands(p.Name, p.Pattern, jsonText(p.Definition))
}

// Fields returns p as the form of the management page takes it. Names are quoted, because the text may end up in a shell.
func Fields(p management.Policy) string {
	var definition []string
	for _, key := range slices.Sorted(maps.Keys(p.Definition)) {
		definition = append(definition, textfmt.ShellWord(key)+" = "+fieldValue(p.Definition[key]))
	}
	return fmt.Sprintf("virtual host %s, name %s, pattern %s, apply to %s, priority %d, definition %s",
		textfmt.ShellWord(p.VHost), textfmt.ShellWord(p.Name), textfmt.ShellWord(p.Pattern),
		cmp.Or(applyToLabels[p.ApplyTo], p.ApplyTo), p.Priority, strings.Join(definition, ", "))
}

// fieldValue names the type that a person must choose, unless it is the form's default, String.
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
