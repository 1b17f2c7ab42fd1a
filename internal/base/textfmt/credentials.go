package textfmt

import (
	"cmp"
	"iter"
	"regexp"
	"slices"
	"strings"
)

// CredentialMask stands for a credential, as it does in net/url.
const CredentialMask = "xxxxx"

// Span is a range of bytes.
type Span struct{ Start, End int }

func (s Span) of(text string) string { return text[s.Start:s.End] }

// WithoutCredentials masks what [FindCredentials] finds. Every error and header that people see passes through these two.
func WithoutCredentials(text string, known ...string) string {
	return MaskSpans(text, FindCredentials(text, known...))
}

// MaskSpans puts [CredentialMask] in the place of spans. They must be sorted by their start, and may overlap.
func MaskSpans(text string, spans []Span) string {
	if len(spans) == 0 {
		return text
	}
	var out strings.Builder
	done := 0
	for i, s := range spans {
		if i == 0 || s.Start > done {
			out.WriteString(text[done:s.Start] + CredentialMask)
		}
		done = max(done, s.End)
	}
	return out.String() + text[done:]
}

// maxKnown bounds the values whose copies are looked for, since each takes a pass over the text.
const maxKnown = 32

// FindCredentials finds the credentials in URLs, connection strings, command lines, XML, printed settings and HTTP
// headers, other copies of those, and the known values. The spans are sorted by their start, and may overlap.
func FindCredentials(text string, known ...string) []Span {
	spans := findThroughEscapes(text, maxEscapeDepth, findInPlainText)
	values := slices.Concat(known, distinctValues(text, spans))
	for _, value := range values[:min(len(values), maxKnown)] {
		for at := range indexes(text, value) {
			spans = append(spans, Span{at, at + len(value)})
		}
	}
	return sortSpans(spans)
}

func findInPlainText(text string) []Span {
	lower := lowerASCII(text)
	return slices.Concat(
		findInURLs(text), findFalsePorts(text), findInQueries(text), findNamed(text, lower), findAfterSchemes(text, lower),
		findByShape(text), findInCommands(text, lower), findCookies(text, lower), findInElements(lower),
		findWithoutSign(text, lower), findRejectedInputs(text, lower),
	)
}

func sortSpans(spans []Span) []Span {
	slices.SortFunc(spans, func(a, b Span) int { return cmp.Or(a.Start-b.Start, a.End-b.End) })
	return slices.Compact(spans)
}

// CredentialsIn returns the credentials of a text that can be recognized in others. A password such as "postgres" cannot.
func CredentialsIn(text string) []string { return distinctValues(text, FindCredentials(text)) }

func distinctValues(text string, spans []Span) (values []string) {
	for _, s := range spans {
		if value := s.of(text); len(values) < maxKnown && looksRandom(value) && !slices.Contains(values, value) {
			values = append(values, value)
		}
	}
	return values
}

// credentialNameParts are parts of the names of headers that are always hidden.
var credentialNameParts = []string{"authorization", "cookie", "password", "secret", "token", "api-key", "api_key", "apikey"}

// IsCredentialName reports whether the name of a header or a field suggests a secret.
func IsCredentialName(name string) bool {
	name = strings.ToLower(name)
	return slices.ContainsFunc(credentialNameParts, func(part string) bool { return strings.Contains(name, part) })
}

// CredentialsOfHeader returns what an error may quote of the value of such a header, without a scheme or a cookie's name.
func CredentialsOfHeader(value string) (values []string) {
	parts := strings.FieldsFunc(value, func(c rune) bool { return strings.ContainsRune(" \t\r\n;,=\"", c) })
	for i, part := range parts {
		if len(values) < maxKnown && (looksRandom(part) || i == len(parts)-1 && len(part) >= minRandom) {
			values = append(values, part)
		}
	}
	return values
}

const minRandom = 7

// looksRandom tells a generated value from a word, a number and a path.
func looksRandom(value string) bool {
	if len(value) < minRandom || strings.ContainsAny(value, " ()") || value[0] == '/' {
		return false
	}
	return strings.ContainsAny(value, "0123456789") && strings.ContainsFunc(value, isLetter)
}

// isMask also covers the placeholders of group titles, so that a text can be masked twice.
func isMask(value string) bool {
	return value == CredentialMask || strings.HasPrefix(value, "(hidden") || strings.Trim(value, "#*") == ""
}

var (
	afterScheme = regexp.MustCompile(`^(?i:bearer|basic|token|apikey|negotiate) +([\w.~+/-]+=*)`)
	afterHeader = regexp.MustCompile(`^\\*["']?\]? ?(?:=>|[:=,]) ?\[?b?\\*["']?`)

	// schemeProse is what follows a scheme in a sentence or a challenge.
	schemeProse = regexp.MustCompile(`(?i)^(?:tokens?|auth|authentication|authorization|credentials?|scheme|header|prefix|realm=|error=|scope=|` +
		`null|none|undefined|is|was|has|not|missing|required|expected|expired|invalid)\.?$`)
	plainWord = regexp.MustCompile(`^[A-Z]?[a-z]+\.?$`)
)

// findAfterSchemes finds the value of an Authorization header, and a bearer token anywhere.
func findAfterSchemes(text, lower string) (spans []Span) {
	add := func(scheme int, isProse func(value string) bool) {
		if at := afterScheme.FindStringSubmatchIndex(text[scheme:]); at != nil {
			s := Span{scheme + at[2], scheme + at[3]}
			if !schemeProse.MatchString(s.of(text)) && !isProse(s.of(text)) {
				spans = append(spans, s)
			}
		}
	}
	for at := range indexes(lower, "authorization") {
		end := at + len("authorization")
		if sign := afterHeader.FindString(text[end:]); sign != "" {
			add(end+len(sign), func(string) bool { return false })
		}
	}
	for at := range indexes(lower, "bearer") {
		add(at, func(value string) bool {
			return len(value) < 3 || plainWord.MatchString(value) && (text[at] == 'b' || len(value) <= minRandom)
		})
	}
	return spans
}

var (
	webToken  = regexp.MustCompile(`(eyJ[\w-]{8,}\.[\w-]{8,}\.[\w-]*)`)
	oracleDSN = regexp.MustCompile(`jdbc:oracle:\w+:[^\s/@]+/([^\s@]+)@`)
	mysqlDSN  = regexp.MustCompile(`[\w.-]+:([^\s"']+)@(?:tcp|unix)\(`)
)

// Some issuers mark their keys with a prefix.
var (
	issuedPrefixes = []string{"sk-", "sk_live_", "sk_test_", "rk_live_", "ghp_", "gho_", "ghs_", "github_pat_", "glpat-", "xoxb-", "xoxp-"}
	issuedKey      = regexp.MustCompile(`\b((?:` + strings.Join(issuedPrefixes, "|") + `)[\w-]{20,})`)
)

// findByShape finds JSON web tokens, keys with a known prefix, and the password in an address that is no URL.
func findByShape(text string) (spans []Span) {
	if strings.Contains(text, "eyJ") {
		spans = findGroups(webToken, text)
	}
	if strings.Contains(text, "@tcp(") || strings.Contains(text, "@unix(") {
		spans = append(spans, findGroups(mysqlDSN, text)...)
	}
	if slices.ContainsFunc(issuedPrefixes, func(prefix string) bool { return strings.Contains(text, prefix) }) {
		spans = append(spans, findGroups(issuedKey, text)...)
	}
	if strings.Contains(text, "jdbc:oracle:") {
		spans = append(spans, findGroups(oracleDSN, text)...)
	}
	return spans
}

// findGroups returns the first group of each match.
func findGroups(pattern *regexp.Regexp, text string) (spans []Span) {
	for _, at := range pattern.FindAllStringSubmatchIndex(text, -1) {
		spans = append(spans, Span{at[2], at[3]})
	}
	return spans
}

// indexes yields each place of part in text.
func indexes(text, part string) iter.Seq[int] {
	return func(yield func(int) bool) {
		for from := 0; part != ""; {
			at := strings.Index(text[from:], part)
			if at < 0 || !yield(from+at) {
				return
			}
			from += at + len(part)
		}
	}
}

// lowerASCII keeps every byte in its place.
func lowerASCII(text string) string {
	out := []byte(text)
	for i, c := range out {
		if 'A' <= c && c <= 'Z' {
			out[i] += 'a' - 'A'
		}
	}
	return string(out)
}

func isLetter(c rune) bool { return 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' }
