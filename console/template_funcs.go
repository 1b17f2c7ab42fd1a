package console

import (
	"cmp"
	"fmt"
	"html/template"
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

// ordinal returns "1st", "2nd" and so on, and is correct up to 20. Pages use it to number the varying parts of an
// error, of which there are fewer.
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

// splitAtDifference lets a list highlight where its errors differ. It cuts text into three parts: the first words,
// which all errors of the list share, the words that differ, and the last words, which all share again.
func splitAtDifference(text string, among []failures.Summary) [3]string {
	words := strings.SplitAfter(text, " ")
	sharedPrefix, sharedSuffix := len(words), len(words)
	for i := range among {
		other := strings.SplitAfter(among[i].Error, " ")
		sameAtStart, sameAtEnd := 0, 0
		for sameAtStart < min(len(words), len(other)) && words[sameAtStart] == other[sameAtStart] {
			sameAtStart++
		}
		for sameAtEnd < min(len(words), len(other)) && words[len(words)-1-sameAtEnd] == other[len(other)-1-sameAtEnd] {
			sameAtEnd++
		}
		sharedPrefix = min(sharedPrefix, sameAtStart)
		sharedSuffix = min(sharedSuffix, sameAtEnd)
	}
	if sharedPrefix+sharedSuffix >= len(words) { // no word of its own is left
		return [3]string{"", text, ""}
	}
	suffixAt := len(words) - sharedSuffix
	return [3]string{
		strings.Join(words[:sharedPrefix], ""),
		strings.Join(words[sharedPrefix:suffixAt], ""),
		strings.Join(words[suffixAt:], ""),
	}
}
