package compat

import (
	"slices"
	"strings"
	"testing"
)

// unexplained returns the changes that have no exception, and the mistakes in the list of exceptions.
func unexplained(changes []string, exceptions string) (problems []string) {
	changes = slices.Compact(slices.Sorted(slices.Values(changes)))
	reason := ""
	for line := range strings.Lines(exceptions) {
		switch line = strings.TrimSpace(line); {
		case strings.HasPrefix(line, "#"):
		case line == "", strings.HasPrefix(line, "Reason:"):
			reason = strings.TrimPrefix(line, "Reason:")
		default:
			if reason == "" {
				problems = append(problems, "exception without a reason: "+line)
			}
			if i := slices.Index(changes, line); i >= 0 {
				changes = slices.Delete(changes, i, i+1)
			} else {
				problems = append(problems, "stale exception: "+line)
			}
		}
	}
	return append(problems, changes...)
}

func TestExceptions(t *testing.T) {
	for name, tc := range map[string]struct{ list, want string }{
		"explained":          {"# comment\nReason: wrong\na\nb\n", ""},
		"missing":            {"Reason: wrong\na\n", "b"},
		"stale":              {"Reason: wrong\na\nb\nc\n", "stale exception: c"},
		"listed_twice":       {"Reason: wrong\na\nb\nb\n", "stale exception: b"},
		"after_a_blank_line": {"Reason: wrong\na\n\nb\n", "exception without a reason: b"},
		"empty_reason":       {"Reason: wrong\na\nReason: \nb\n", "exception without a reason: b"},
	} {
		if got := strings.Join(unexplained([]string{"a", "b"}, tc.list), "\n"); got != tc.want {
			t.Errorf("%s: got %q, want %q", name, got, tc.want)
		}
	}
}
