package doctor

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/jsonerror"
	"github.com/holdfast-mq/holdfast/internal/base/timetext"
)

// baselineDays is for how many days [NewBaseline] accepts a finding.
const baselineDays = 90

const baselineVersion = 1

// Baseline lists findings that somebody has accepted, each with a reason, an owner and an
// expiry date.
type Baseline struct {
	Version  int          `json:"version"` // 1
	Accepted []Acceptance `json:"accepted"`
}

// Acceptance accepts the findings of one check.
type Acceptance struct {
	// ID is the id of the check.
	ID string `json:"id"`

	// Subject is a pattern that must match the whole subject of a finding. * matches any run of characters, ? matches
	// one, and a backslash escapes the next character.
	Subject string `json:"subject"`

	// Reason says why the finding needs no fix, and Owner who has decided that.
	Reason string `json:"reason"`
	Owner  string `json:"owner"`

	// Expires is the last day on which the entry applies, in UTC.
	Expires Day `json:"expires"`
}

// Day is a day without a time, written 2026-11-30.
type Day struct {
	Begin time.Time // 00:00 UTC
}

// String returns the day as it is written.
func (d Day) String() string { return d.Begin.Format(time.DateOnly) }

// MarshalText implements [encoding.TextMarshaler].
func (d Day) MarshalText() ([]byte, error) { return []byte(d.String()), nil }

// UnmarshalText implements [encoding.TextUnmarshaler].
func (d *Day) UnmarshalText(text []byte) error {
	t, ok := timetext.Date(string(text))
	if !ok {
		return fmt.Errorf("%swrite a date as 2026-11-30, not %q", timetext.Ambiguity(string(text)), text)
	}
	d.Begin = time.Date(t.Year(), t.Month(), t.Day(), 0, 0, 0, 0, time.UTC)
	return nil
}

// ParseBaseline reads a baseline. It refuses unknown fields, and entries without a reason,
// an owner or an expiry date, so that no finding is swept under the rug. The error names
// every fault.
func ParseBaseline(content []byte) (*Baseline, error) {
	var b Baseline
	in := json.NewDecoder(bytes.NewReader(content))
	in.DisallowUnknownFields()
	if err := in.Decode(&b); err != nil {
		return nil, fmt.Errorf("doctor: baseline%s: %w", errorLineSuffix(content, err), jsonerror.Explain(content, err))
	}
	if _, err := in.Token(); err != io.EOF {
		return nil, errors.New("doctor: baseline: there is more text after the JSON object")
	}
	if err := b.validate(); err != nil {
		return nil, err
	}
	return &b, nil
}

// errorLineSuffix returns the line of err as a suffix for an error text, if err has an offset.
func errorLineSuffix(content []byte, err error) string {
	var syntax *json.SyntaxError
	var wrongType *json.UnmarshalTypeError
	var offset int64
	switch {
	case errors.As(err, &syntax):
		offset = syntax.Offset
	case errors.As(err, &wrongType):
		offset = wrongType.Offset
	default:
		return ""
	}
	return fmt.Sprintf(", line %d", 1+bytes.Count(content[:offset], []byte("\n")))
}

func (b *Baseline) validate() error {
	var errs []error
	if b.Version != baselineVersion {
		errs = append(errs, fmt.Errorf("doctor: baseline: version must be %d, not %d", baselineVersion, b.Version))
	}
	for i, a := range b.Accepted {
		for _, field := range []struct {
			name, value string
		}{{"id", a.ID}, {"subject", a.Subject}, {"reason", a.Reason}, {"owner", a.Owner}} {
			if strings.TrimSpace(field.value) == "" {
				errs = append(errs, fmt.Errorf("doctor: baseline: entry %d (%s, %s) has no %s: fill it in", i+1, a.ID, a.Subject, field.name))
			}
		}
		if a.Expires.Begin.IsZero() {
			errs = append(errs, fmt.Errorf("doctor: baseline: entry %d (%s, %s) has no expiry date: fill it in", i+1, a.ID, a.Subject))
		}
	}
	return errors.Join(errs...)
}

// Stale is a baseline entry that has no effect.
type Stale struct {
	Acceptance

	// Expired is true if the entry's last day has passed. Otherwise the entry is stale because its check ran, and it
	// accepted none of the findings.
	Expired bool `json:"expired"`
}

// Accepted is a finding with the entry that accepts it.
type Accepted struct {
	Finding
	By Acceptance `json:"by"`
}

// Apply returns r with the findings that b accepts moved from r.Findings to r.Accepted, and with the entries that have
// no effect in r.Stale. An expired entry accepts nothing. An entry does not count as unused if its check did not run.
func (b *Baseline) Apply(r Report, now time.Time) Report {
	used := make([]bool, len(b.Accepted))
	var unaccepted []Finding
	for _, f := range r.Findings {
		i := b.indexFor(f, now)
		if i < 0 {
			unaccepted = append(unaccepted, f)
			continue
		}
		used[i] = true
		r.Accepted = append(r.Accepted, Accepted{f, b.Accepted[i]})
	}
	for i, a := range b.Accepted {
		expired := a.expired(now)
		unused := !used[i] && r.didRunID(a.ID)
		if expired || unused {
			r.Stale = append(r.Stale, Stale{a, expired})
		}
	}
	r.Findings = unaccepted
	return r
}

// indexFor returns the index of the first entry that accepts f, or -1.
func (b *Baseline) indexFor(f Finding, now time.Time) int {
	return slices.IndexFunc(b.Accepted, func(a Acceptance) bool {
		return a.ID == f.ID && !a.expired(now) && subjectMatches(a.Subject, f.Subject)
	})
}

// expired reports whether the entry's last day is over.
func (a Acceptance) expired(now time.Time) bool { return !now.Before(a.Expires.Begin.AddDate(0, 0, 1)) }

// NewBaseline returns a baseline that accepts all findings of r. It keeps the entries that already accept something.
// The new entries have no reason and no owner, so [ParseBaseline] refuses the result until people have filled those in.
func NewBaseline(r Report, now time.Time) Baseline {
	b := Baseline{Version: baselineVersion, Accepted: []Acceptance{}}
	for _, a := range r.Accepted {
		if !slices.Contains(b.Accepted, a.By) {
			b.Accepted = append(b.Accepted, a.By)
		}
	}
	y, m, d := now.UTC().Date()
	until := Day{time.Date(y, m, d+baselineDays, 0, 0, 0, 0, time.UTC)}
	for _, f := range r.Findings {
		b.Accepted = append(b.Accepted, Acceptance{ID: f.ID, Subject: quotePattern(f.Subject), Expires: until})
	}
	return b
}

// quotePattern escapes a subject, so that as a pattern it matches only itself.
var quotePattern = strings.NewReplacer(`\`, `\\`, `*`, `\*`, `?`, `\?`).Replace

// subjectMatches reports whether the whole text matches the pattern of an [Acceptance]. After a mismatch, it lets the
// last * take one more character, and goes on from there. It never returns to an earlier *, so no pattern takes long.
func subjectMatches(pattern, text string) bool {
	p, s := []rune(pattern), []rune(text) // by runes, so that ? matches a whole character
	lastStar, starEnd := -1, 0            // the index of the last * in p, and the end of what it has matched in s
	patternPos, textPos := 0, 0
	for textPos < len(s) {
		width, ok := tokenMatches(p[patternPos:], s[textPos])
		switch {
		case patternPos < len(p) && p[patternPos] == '*':
			lastStar = patternPos
			starEnd = textPos
			patternPos++
		case ok:
			patternPos += width
			textPos++
		case lastStar >= 0:
			starEnd++
			patternPos = lastStar + 1
			textPos = starEnd
		default:
			return false
		}
	}
	for patternPos < len(p) && p[patternPos] == '*' {
		patternPos++
	}
	return patternPos == len(p)
}

// tokenMatches reports whether the first token of a pattern matches c, and returns the token's length. A token is a
// character, a ?, or a backslash with the character that it escapes.
func tokenMatches(p []rune, c rune) (width int, ok bool) {
	switch {
	case len(p) == 0:
		return 0, false
	case p[0] == '\\' && len(p) > 1:
		return 2, p[1] == c
	default:
		return 1, p[0] == '?' || p[0] == c
	}
}
