package readme

import (
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode"
)

// retiredWords has no entry for words that only their sense rules out, such as "waiting" for a stored failure.
var retiredWords = []struct {
	pattern *regexp.Regexp
	instead string
}{
	{wholeWords(`ladders?|rungs?`), "backoff, delay or delay queue"},
	{wholeWords(`(a|each|every|first|next|later|its|their|no|gets?) (try|turns?)|(its|their|those) tries`), "attempt or call"},
	{wholeWords(`laps?`), "hold"},
	{wholeWords(`prob(es?|ed|ing)|ready check`), "health check"},
	{wholeWords(`braked|trip(s|ped)?|suspended`), "paused"},
	{wholeWords(`(its|the|service's) condition|symptoms?`), "state"},
	{wholeWords(`captures?`), "failure headers"},
	{wholeWords(`fingerprints?`), "group"},
	{wholeWords(`sift(s|ed|ing)?`), "browse"},
	{wholeWords(`books`), "counters"},
	{wholeWords(`releases? (the brake|its messages)`), "resume, or give back"},
	{wholeWords(`(drain|ingest)(s|ed|ing)?`), "store"},
}

var (
	allowedPhrase  = wholeWords(`(readiness|liveness) probes?|round trips?|capture ids?`)
	retiredExample = regexp.MustCompile("--ladder|plan new|`/(ready|live)`")
)

func wholeWords(pattern string) *regexp.Regexp {
	return regexp.MustCompile(`\b(` + pattern + `)\b`)
}

func TestTheGuidesUseNoRetiredWords(t *testing.T) {
	for _, folder := range []string{"start", "consume", "fix", "run", "outbox", "brokers", "runbooks"} {
		for _, name := range pagesMatching(t, "docs/"+folder+"/*.md") {
			for _, complaint := range retiredWordsIn(pageText(t, name)) {
				t.Errorf("%s: %s", name, complaint)
			}
		}
	}
}

func TestRetiredWordsAreFoundOnlyInProse(t *testing.T) {
	got := retiredWordsIn("It gets a\nturn. Laps, `ladder`, [a liveness probe](a.md#rung), overlaps\n```\ndrain --ladder 1s\n```\n")
	want := []string{`for "a turn", say attempt or call`, `for "laps", say hold`, "--ladder belongs in the reference"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func retiredWordsIn(page string) (complaints []string) {
	prose := codeBlock.ReplaceAllString(page, "")
	prose = strings.ToLower(strings.Join(strings.Fields(prose), " "))
	for _, skipped := range []*regexp.Regexp{codeSpan, relativeLink, allowedPhrase} {
		prose = skipped.ReplaceAllString(prose, "…")
	}
	for _, retired := range retiredWords {
		for _, word := range retired.pattern.FindAllString(prose, -1) {
			complaints = append(complaints, `for "`+word+`", say `+retired.instead)
		}
	}
	for _, example := range retiredExample.FindAllString(page, -1) {
		complaints = append(complaints, example+" belongs in the reference")
	}
	return complaints
}

func TestConceptsHasTenWords(t *testing.T) {
	if n := strings.Count(pageText(t, "docs/start/concepts.md"), "\n| **"); n != 10 {
		t.Errorf("the page defines %d words: put further ones into the glossary", n)
	}
}

func TestWhenAHandlerFailsKeepsItsBudget(t *testing.T) {
	const budget = 600
	if n := countWords(pageText(t, "docs/consume/when-a-handler-fails.md")); n > budget {
		t.Errorf("the page has %d words, and may have %d: move a rule to docs/reference/retries.md, and do not compress sentences", n, budget)
	}
}

// countWords leaves out the marks of tables, headings and code blocks.
func countWords(page string) (n int) {
	for field := range strings.FieldsSeq(page) {
		if strings.ContainsFunc(field, unicode.IsLetter) || strings.ContainsFunc(field, unicode.IsDigit) {
			n++
		}
	}
	return n
}
