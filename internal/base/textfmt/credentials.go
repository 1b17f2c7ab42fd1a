package textfmt

// Errors and headers often quote a password or a token, in whatever form the program has printed it. The
// credentials*.go files find those values by heuristics, one for each form. Each must leave ordinary text alone, such
// as "Bearer token is missing". Start at [FindCredentials]. The tests have examples of both kinds.
//
// A parameter named lower is the same text after lowerASCII, so that both have the same offsets.

import (
	"cmp"
	"iter"
	"regexp"
	"slices"
	"strings"
)

// credentialMask replaces a credential, as it does in net/url.
const credentialMask = "xxxxx"

// Span is a range of bytes.
type Span struct{ Start, End int }

func (s Span) of(text string) string { return text[s.Start:s.End] }

// WithoutCredentials masks what [FindCredentials] finds. Every error and header that people see passes through this
// function or through FindCredentials. known lists values that the caller knows to be credentials.
func WithoutCredentials(text string, known ...string) string {
	return MaskSpans(text, FindCredentials(text, known...))
}

// MaskSpans puts [credentialMask] in the place of spans. They must be sorted by their start, and may overlap.
func MaskSpans(text string, spans []Span) string {
	if len(spans) == 0 {
		return text
	}
	var out strings.Builder
	copied := 0 // text is copied or masked up to here
	for i, s := range spans {
		if i == 0 || s.Start > copied { // otherwise s overlaps or touches the previous span, and shares its mask
			out.WriteString(text[copied:s.Start] + credentialMask)
		}
		copied = max(copied, s.End)
	}
	return out.String() + text[copied:]
}

// maxKnown bounds how many credentials are searched for by their value, since each takes a pass over the text.
const maxKnown = 32

// FindCredentials finds the credentials in URLs, connection strings, command lines, XML, printed settings and HTTP
// headers. It also finds further occurrences of those that look random, and of the values in known. The spans are
// sorted by their start, and may overlap.
func FindCredentials(text string, known ...string) []Span {
	spans := findThroughEscapes(text, maxEscapeDepth, findInPlainText) // also searches text with its escapes decoded
	values := slices.Concat(known, distinctValues(text, spans))
	for _, value := range values[:min(len(values), maxKnown)] {
		for at := range indexes(text, value) {
			spans = append(spans, Span{at, at + len(value)})
		}
	}
	return sortSpans(spans)
}

// findInPlainText applies every heuristic to text, without decoding its escapes.
func findInPlainText(text string) []Span {
	lower := lowerASCII(text)
	return slices.Concat(
		findInURLs(text),
		findFalsePorts(text),          // the start of a password that a URL parser has quoted as a port
		findInQueries(text),           // a URL's query parameters
		findNamed(text, lower),        // password=VALUE
		findAfterSchemes(text, lower), // Bearer VALUE
		findByShape(text),
		findInCommands(text, lower), // --password VALUE
		findCookies(text, lower),
		findInElements(lower),           // <password>VALUE</password>
		findWithoutSign(text, lower),    // token VALUE, without = or :
		findRejectedInputs(text, lower), // the value that a validation error of Pydantic quotes
	)
}

func sortSpans(spans []Span) []Span {
	slices.SortFunc(spans, func(a, b Span) int { return cmp.Or(a.Start-b.Start, a.End-b.End) })
	return slices.Compact(spans)
}

// CredentialsIn returns those credentials of a text that are distinctive enough to be masked in other texts. A password
// such as "postgres" is not.
func CredentialsIn(text string) []string { return distinctValues(text, FindCredentials(text)) }

// distinctValues returns the texts of the spans that look random, each once, and at most maxKnown.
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

// CredentialsOfHeader returns the secret parts of a header's value, such as the token in "Bearer TOKEN", which an error
// may quote on their own. These are the words that look random. The last word, where the token usually is, only has to
// be long enough.
func CredentialsOfHeader(value string) (values []string) {
	parts := strings.FieldsFunc(value, func(c rune) bool { return strings.ContainsRune(" \t\r\n;,=\"", c) })
	for i, part := range parts {
		isLongLastWord := i == len(parts)-1 && len(part) >= minRandom
		if len(values) < maxKnown && (looksRandom(part) || isLongLastWord) {
			values = append(values, part)
		}
	}
	return values
}

// minRandom is the length, in bytes, below which no value counts as random.
const minRandom = 7

// looksRandom tells a generated value, which mixes letters and digits, from a word, a number and a path. A space or a
// bracket suggests prose or code.
func looksRandom(value string) bool {
	if len(value) < minRandom || strings.ContainsAny(value, " ()") || value[0] == '/' {
		return false
	}
	return strings.ContainsAny(value, "0123456789") && strings.ContainsFunc(value, isLetter)
}

// isMask reports whether value is empty or already a placeholder, so that masking a text twice changes nothing. Other
// parts of Holdfast write "(hidden)" or ***. They also summarise similar errors in one line, with # for whatever
// differs among them. A heuristic may end a value before a closing bracket, so "(hidden" is enough.
func isMask(value string) bool {
	return value == credentialMask || strings.HasPrefix(value, "(hidden") || strings.Trim(value, "#*") == ""
}

var (
	// afterScheme matches an HTTP authentication scheme and its credential, which is the group: Basic YTpi
	afterScheme = regexp.MustCompile(`^(?i:bearer|basic|token|apikey|negotiate) +([\w.~+/-]+=*)`)
	// afterHeader matches what stands between a printed header's name and its value. In order: a closing quote, a
	// closing bracket, the sign (the only required part), the [ of a list, the b of Python's bytes, and an opening
	// quote. Backslashes may escape the quotes. Examples, after the name: `: `, `": ["`, `'] = '`, `', b'`, `\" => \"`.
	afterHeader = regexp.MustCompile(`^\\*["']?\]? ?(?:=>|[:=,]) ?\[?(?:b\\*["']|\\*["']?)`)

	// schemeProse matches a word that follows a scheme in a sentence or in a WWW-Authenticate challenge, and is no
	// credential.
	schemeProse = regexp.MustCompile(`(?i)^(?:tokens?|auth|authentication|authorization|credentials?|scheme|header|prefix|realm=|error=|scope=|` +
		`null|none|undefined|is|was|has|not|missing|required|expected|expired|invalid)\.?$`)
	// plainWord matches a word as it stands in a sentence, perhaps at its start or its end.
	plainWord = regexp.MustCompile(`^[A-Z]?[a-z]+\.?$`)
)

// findAfterSchemes finds the credential in an Authorization header, and a token after the word "bearer" anywhere.
func findAfterSchemes(text, lower string) (spans []Span) {
	// add takes the credential after the scheme that begins at schemeStart, unless it is prose.
	add := func(schemeStart int, isProse func(value string) bool) {
		if at := afterScheme.FindStringSubmatchIndex(text[schemeStart:]); at != nil {
			s := Span{schemeStart + at[2], schemeStart + at[3]} // the pattern's group
			if !schemeProse.MatchString(s.of(text)) && !isProse(s.of(text)) {
				spans = append(spans, s)
			}
		}
	}
	for at := range indexes(lower, "authorization") {
		end := at + len("authorization")
		if sign := afterHeader.FindString(text[end:]); sign != "" {
			neverProse := func(string) bool { return false } // after the header's name, only schemeProse counts as prose
			add(end+len(sign), neverProse)
		}
	}
	for at := range indexes(lower, "bearer") {
		add(at, func(value string) bool {
			if len(value) < 3 { // a word such as "of"
				return true
			}
			// A plain word is prose after "bearer" ("a bearer certificate"). After "Bearer", which a header would have, only
			// a short one is: "Bearer check failed" is prose, whereas "Bearer supersecret" has a token.
			const maxShortWord = 7
			isLowerCaseBearer := text[at] == 'b'
			return plainWord.MatchString(value) && (isLowerCaseBearer || len(value) <= maxShortWord)
		})
	}
	return spans
}

var (
	webToken  = regexp.MustCompile(`(eyJ[\w-]{8,}\.[\w-]{8,}\.[\w-]*)`)   // eyJ is how {" begins in Base64
	oracleDSN = regexp.MustCompile(`jdbc:oracle:\w+:[^\s/@]+/([^\s@]+)@`) // jdbc:oracle:thin:user/PASSWORD@db
	mysqlDSN  = regexp.MustCompile(`[\w.-]+:([^\s"']+)@(?:tcp|unix)\(`)   // user:PASSWORD@tcp(db:3306)
)

// Some issuers mark their keys with a prefix.
var (
	issuedPrefixes = []string{"sk-", "sk_live_", "sk_test_", "rk_live_", "ghp_", "gho_", "ghs_", "github_pat_", "glpat-", "xoxb-", "xoxp-"}
	issuedKey      = regexp.MustCompile(`\b((?:` + strings.Join(issuedPrefixes, "|") + `)[\w-]{20,})`)
)

// findByShape finds JSON web tokens, keys with a known prefix, and the password in an address that is no URL. Each
// pattern runs only if a quick search for its fixed part succeeds.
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

// indexes yields the offset of each occurrence of part in text. An empty part has none.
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

// lowerASCII converts only A to Z. Unlike strings.ToLower, it never changes an offset.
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
