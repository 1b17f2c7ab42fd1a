package triage

import (
	"fmt"
	"regexp"
	"strings"
)

// Glob is a pattern for a whole text, such as a routing key. * matches any number of characters, even dots and slashes,
// and ? matches one.
type Glob struct {
	text string
	re   *regexp.Regexp
}

// ParseGlob reads a pattern. It refuses #, which is a wildcard in AMQP bindings. As an
// ordinary character it would silently match nothing, and that is dangerous for a
// pattern that should keep credentials from being replayed.
func ParseGlob(s string) (Glob, error) {
	switch {
	case s == "":
		return Glob{}, fmt.Errorf("triage: an empty pattern matches nothing; write * for every key")
	case strings.Contains(s, "#"):
		return Glob{}, fmt.Errorf("triage: pattern %q: # is not a wildcard here; write * for any run of characters", s)
	}
	quoted := regexp.QuoteMeta(s)
	quoted = strings.ReplaceAll(quoted, `\*`, `.*`)
	quoted = strings.ReplaceAll(quoted, `\?`, `.`)
	re, err := regexp.Compile(`(?s)\A` + quoted + `\z`)
	if err != nil {
		return Glob{}, fmt.Errorf("triage: pattern %q: %w", s, err)
	}
	return Glob{text: s, re: re}, nil
}

// ParseRefusedKeys reads patterns for [ReplayOptions].RefuseKeys. A comma may be part of a key
// or separate two patterns. Both readings count, because it is safer to refuse too much.
func ParseRefusedKeys(patterns []string) ([]Glob, error) {
	var globs []Glob
	for _, pattern := range patterns {
		whole, err := ParseGlob(pattern)
		if err != nil {
			return nil, err
		}
		globs = append(globs, whole)
		for part := range strings.SplitSeq(pattern, ",") {
			// The whole pattern was valid, so only an empty part can fail.
			if g, err := ParseGlob(strings.TrimSpace(part)); err == nil && part != pattern {
				globs = append(globs, g)
			}
		}
	}
	return globs, nil
}

// Match reports whether the pattern matches the whole key. The zero Glob
// matches nothing.
func (g Glob) Match(key string) bool { return g.re != nil && g.re.MatchString(key) }

// String returns the original text of the pattern.
func (g Glob) String() string { return g.text }

func firstMatch(globs []Glob, key string) (Glob, bool) {
	for _, g := range globs {
		if g.Match(key) {
			return g, true
		}
	}
	return Glob{}, false
}
