package report

import (
	"fmt"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
)

// findingText writes a finding as plain text. The first line has its subject and its summary.
func findingText(f doctor.Finding) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s: %s", f.Subject, f.Summary)
	for _, part := range []struct {
		name  string
		lines []string
	}{
		{"seen", f.Evidence}, {"users notice", optionalLine(f.Notice)}, {"to do", f.Remedy}, {"keep in mind", optionalLine(f.Limits)}, {"runbook", optionalLine(f.Runbook)},
	} {
		for _, line := range part.lines {
			fmt.Fprintf(&b, "\n%s: %s", part.name, line)
		}
	}
	return b.String()
}

func optionalLine(text string) []string {
	if text == "" {
		return nil
	}
	return []string{text}
}

// StaleText says what is wrong with an entry of a baseline, in one line.
func StaleText(s doctor.Stale) string {
	what := fmt.Sprintf("%s %s (%s)", s.ID, s.Subject, s.Owner)
	if s.Expired {
		return what + " expired on " + s.Expires.String() + ": decide again, or fix it"
	}
	return what + " matches no finding: remove it"
}
