package console

import (
	"cmp"
	"fmt"
	"html/template"
	"math"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/operations/advice"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
)

// templateFuncs are the functions that the templates in pages/ can call. Those that return template.HTML bypass the
// templates' escaping, so they put only numbers, times and escaped text into it.
var templateFuncs = template.FuncMap{
	"figure":      func(n any) string { return textfmt.Number(toInt64(n)) },
	"amount":      func(n any, noun string) string { return textfmt.Amount(toInt64(n), noun) },
	"verb":        verbFor,
	"counted":     formatCount,
	"size":        formatSize,
	"duration":    advice.FormatDuration,
	"age":         func(t time.Time) template.HTML { return timeElement(t, advice.FormatDuration(time.Since(t))) },
	"clock":       clockTime,
	"spark":       sparkline,
	"wait":        formatWait,
	"trend":       waitTrend,
	"tone":        stateTone,
	"incident":    incidentText,
	"replicaTone": replicaTone,
	"peak":        sparklinePeak,
	"chart":       newBarChart,
	"progress":    progressSegments,
	"differ":      splitAtDifference,
	"stateName":   func(name any) string { return advice.StateName(fmt.Sprint(name)) },
	"stageName":   advice.StageName,
	"words":       func(name any) string { return strings.ReplaceAll(fmt.Sprint(name), "_", " ") },
	"reason":      reasonLabel,
	"ordinal":     ordinal,
	"capital":     func(text any) string { return capitalize(fmt.Sprint(text)) },
	"excerpt":     fingerprint.Excerpt,
	"short":       truncate,
	"brief":       fingerprint.ShortTitle,
	"place":       fingerprint.Place,
	"zoned":       withTimeElements,
	"release":     advice.KnownRelease,
	"join":        strings.Join,
	"begins":      strings.HasPrefix,
	"largest":     textfmt.LargestFirst[string],
	"states":      failures.States,
	"where": func(f failures.Filter, field string, value any) failures.Filter {
		return f.And(field, fmt.Sprint(value))
	},
	"without":  withoutPart,
	"word":     textfmt.ShellWord,
	"operands": func(f failures.Filter) string { return textfmt.ShellOperands(filter.Operands(f.Parts())...) },
	"fate":     func(p *failures.Plan, s failures.State) int64 { return p.Fates[s] },
	"hints": func() []string {
		return []string{"since:15m", "since:2h", "since:1d", "reason:exhausted", "reason:malformed", "queue:", "release:", "host:", "type:"}
	},
	"auditFlags": func() []string { return []string{"actor", "since", "plan", "group"} },
	"plus":       func(a, b int) int { return a + b },
}

// reasonLabels spell out the reasons whose names do not explain themselves.
var reasonLabels = map[broker.Reason]string{
	broker.ReasonExhausted:     "retries exhausted",
	broker.ReasonLapsExhausted: "holds exhausted",
	broker.ReasonVerdict:       "rejected by the handler",
	"dead_lettered":            "dead-lettered",
}

func reasonLabel(reason string) string {
	return cmp.Or(reasonLabels[broker.Reason(reason)], strings.ReplaceAll(reason, "_", " "))
}

// ordinal returns "1st", "2nd" and so on, and is correct up to 20. It numbers the # signs in a group's title, of which
// there are fewer.
func ordinal(n int) string {
	return fmt.Sprint(n) + cmp.Or(map[int]string{1: "st", 2: "nd", 3: "rd"}[n], "th")
}

// verbFor returns the form of a word that agrees with the number n.
func verbFor(n any, one, many string) string {
	if toInt64(n) == 1 {
		return one
	}
	return many
}

// toInt64 lets a template pass an int or an int64. Anything else is 0.
func toInt64(n any) int64 {
	if small, ok := n.(int); ok {
		return int64(small)
	}
	large, _ := n.(int64)
	return large
}

func formatCount(c failures.Count) string {
	if c.More {
		return "more than " + textfmt.Number(c.N)
	}
	return textfmt.Number(c.N)
}

func capitalize(text string) string {
	first, n := utf8.DecodeRuneInString(text)
	if n == 0 {
		return ""
	}
	return string(unicode.ToUpper(first)) + text[n:]
}

// truncate cuts a text that has more than maxBytes, and ends it with an ellipsis.
func truncate(maxBytes int, text string) string {
	if len(text) <= maxBytes {
		return text
	}
	return broker.CutText(text, maxBytes-1) + "…"
}

func formatSize(n int) string {
	switch {
	case n < 1000:
		return fmt.Sprintf("%d B", n)
	case n < 1e6:
		return fmt.Sprintf("%.1f KB", float64(n)/1e3)
	}
	return fmt.Sprintf("%.1f MB", float64(n)/1e6)
}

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

// sparklineStep is how many minutes one bar of a sparkline covers. A sparkline is the small chart in a group's row.
const sparklineStep = 5

// sparklineBuckets returns the group's failures for each bar, the oldest first.
func sparklineBuckets(g *failures.Group) (all []int64) {
	for minutes := range slices.Chunk(g.Minutes[:], sparklineStep) {
		all = append(all, sumCounts(minutes))
	}
	return all
}

func sumCounts(counts []int64) (sum int64) {
	for _, n := range counts {
		sum += n
	}
	return sum
}

// sparklinePeak returns the highest bar of all groups in a list, so that their sparklines share one scale.
func sparklinePeak(list []advisedGroup) (most int64) {
	for i := range list {
		most = max(most, slices.Max(sparklineBuckets(&list[i].Group)))
	}
	return most
}

// sparkline draws a group's failures of the last two hours. A bar's height goes by the cube root of its count, so that
// 5 can be seen beside 500.
func sparkline(g advisedGroup, peak int64) template.HTML {
	var path strings.Builder
	all := sparklineBuckets(&g.Group)
	for i, n := range all {
		// The drawing is 18 high, and has a bar every 5 units. An empty bar is 1 high, and the others are 3 to 17.
		height := 1.0
		if n > 0 {
			height = max(3, math.Round(17*math.Cbrt(float64(n)/float64(peak))))
		}
		fmt.Fprintf(&path, "M%d 18v-%.0f", 2+5*i, height)
	}
	return template.HTML(fmt.Sprintf(`<svg class="spark" viewBox="0 0 119 18" role="img" aria-label="%d in the last 2 hours, %d in the last %d minutes"><path d="%s"/></svg>`,
		sumCounts(all), all[len(all)-1], sparklineStep, path.String()))
}

// barChart is the chart on a group's page: its failures by the minute or by the hour.
type barChart struct {
	Unit      string // "minute" or "hour"
	Peak, Now int64  // the highest count, and that of the current minute or hour
	Bars      []chartBar
	Width     float64 // of a bar, in percent of the chart
	From, To  time.Time
}

type chartBar struct {
	X         float64 // in percent of the chart
	Y, Height int64   // in pixels
	N         int64   // failures
	At        time.Time
}

// newBarChart shows 30 minutes, two hours or a day: the shortest that includes the group's beginning, or else the day.
// It returns nil if the group had no failure in that time.
func newBarChart(g failures.Group) *barChart {
	c, counts, step := barChart{Unit: "minute"}, g.Minutes[:], time.Minute
	switch age := time.Since(g.FirstAt); {
	case age < 25*time.Minute:
		counts = counts[len(counts)-30:]
	case age > 2*time.Hour:
		c.Unit = "hour"
		counts = g.Hours[:]
		step = time.Hour
	}
	c.Peak = slices.Max(counts)
	c.Now = counts[len(counts)-1]
	if c.Peak == 0 {
		return nil
	}
	const height = 80
	c.To = time.Now().Truncate(step)
	c.Width = 86 / float64(len(counts))
	c.From = c.To.Add(-time.Duration(len(counts)-1) * step)
	for i, n := range counts {
		if h := max(2, n*height/c.Peak); n > 0 {
			c.Bars = append(c.Bars, chartBar{100 * float64(i) / float64(len(counts)), height - h, h, n, c.From.Add(time.Duration(i) * step)})
		}
	}
	return &c
}

// progressSegment is one outcome's part of a plan's progress bar. X and Width are in percent.
type progressSegment struct {
	Tone     string
	X, Width float64
}

func progressSegments(page planPage) (all []progressSegment) {
	x := 0.0
	for _, o := range page.Outcomes {
		if width := 100 * float64(o.Count) / float64(page.Plan.Total); o.Tone != "" {
			all = append(all, progressSegment{o.Tone, x, width})
			x = x + width
		}
	}
	return all
}

// splitAtDifference lets a list highlight where its errors differ. It cuts text into three parts: the first words,
// which all errors of the list share, the words that differ, and the last words, which all share again.
func splitAtDifference(text string, among []failures.Summary) [3]string {
	words := strings.SplitAfter(text, " ")
	sharedPrefix, sharedSuffix := len(words), len(words)
	for i := range among {
		other := strings.SplitAfter(among[i].Error, " ")
		start, end := 0, 0
		for start < min(len(words), len(other)) && words[start] == other[start] {
			start++
		}
		for end < min(len(words), len(other)) && words[len(words)-1-end] == other[len(other)-1-end] {
			end++
		}
		sharedPrefix = min(sharedPrefix, start)
		sharedSuffix = min(sharedSuffix, end)
	}
	if sharedPrefix+sharedSuffix >= len(words) { // no word of its own is left
		return [3]string{"", text, ""}
	}
	return [3]string{strings.Join(words[:sharedPrefix], ""), strings.Join(words[sharedPrefix:len(words)-sharedSuffix], ""), strings.Join(words[len(words)-sharedSuffix:], "")}
}
