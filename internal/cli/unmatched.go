package cli

import (
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/triage"
)

// warnUnmatched warns if a filter has left out every message. That is no error, because scripts repeat filtered commands.
func (r *root) warnUnmatched(queue string, s triage.Selection, o triage.Outcome) {
	if !s.Empty() && o.Unmatched > 0 && o.Moved+o.Refused+o.Failed+o.Gone+o.Left() == 0 {
		r.warn("%s: the filter matches none of %s%s", queue, count(o.Unmatched, "waiting message"), commaHint(s))
	}
}

// commaHint explains a value that looks like a list.
func commaHint(s triage.Selection) string {
	values := append([]string{s.Error}, s.IDs...)
	for _, key := range s.Keys {
		values = append(values, key.String())
	}
	for _, c := range slices.Concat(s.Headers, s.Fields) {
		values = append(values, c.Value.String())
	}
	if !strings.Contains(strings.Join(values, ""), ",") {
		return ""
	}
	return "; a comma does not make a list here, so run the command once for each value"
}
