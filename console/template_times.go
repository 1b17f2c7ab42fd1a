package console

import (
	"fmt"
	"html/template"
	"regexp"
	"strings"
	"time"
)

// timeElement returns a <time> element that shows text, with the exact time in its title. If text is a time of day, the
// page's script rewrites it in the browser's zone.
func timeElement(t time.Time, text string) template.HTML {
	if t.IsZero() {
		return ""
	}
	t = t.UTC()
	return template.HTML(fmt.Sprintf(`<time datetime="%s" title="%s">%s</time>`, t.Format(time.RFC3339), t.Format("2 Jan 2006, 15:04:05 UTC"), text))
}

// clockTime shows the time of day, and also the date unless the time is close to now.
func clockTime(t time.Time) template.HTML {
	if time.Since(t).Abs() < 20*time.Hour {
		return timeElement(t, t.UTC().Format(time.TimeOnly))
	}
	return timeElement(t, t.UTC().Format("2 Jan 15:04"))
}

// timeInSentence matches a time in one of Holdfast's own sentences, such as a warning. Those have UTC, because
// terminals and webhooks get them too.
var timeInSentence = regexp.MustCompile(`(?:\d{4}-\d\d-\d\d |\d\d? [A-Z][a-z]{2} )?\d\d:\d\d(?::\d\d)? UTC`)

// withTimeElements escapes a sentence, and turns its times into elements that the script can show in the browser's
// zone. A time without a day or a year gets the present one.
func withTimeElements(sentence string) template.HTML {
	now := time.Now().UTC()
	today := now.Format(time.DateOnly) + " "
	// For each layout, the prefix that completes a time: today's date for a time of day, or this year for a day and a
	// month.
	prefixByLayout := map[string]string{time.DateTime: today, "2006-01-02 15:04": today, "2006 2 Jan 15:04": now.Format("2006 ")}
	return template.HTML(timeInSentence.ReplaceAllStringFunc(template.HTMLEscapeString(sentence), func(match string) string {
		text := strings.TrimSuffix(match, " UTC")
		for layout, prefix := range prefixByLayout {
			if at, err := time.Parse(layout, prefix+text); err == nil {
				return string(timeElement(at, text))
			}
		}
		return match // a time with a full date is a filter's bound, which must stay as it is written
	}))
}
