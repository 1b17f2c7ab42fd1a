package textfmt

import (
	"regexp"
	"strings"
)

// urlPassword matches ://user:password@. Its group is the part before the password.
var urlPassword = regexp.MustCompile(`(://[^\s:/?#"']*:)[^\s/?#"']+@`)

// queryCredential matches a parameter such as ?api_key=secret. Its group is the part before the value.
var queryCredential = regexp.MustCompile(`(?i)([?&](?:key|sig|[\w-]*(?:api[_-]?key|token|secret|password|signature))=)[^\s&#"')]+`)

// WithoutPasswords masks the password of a URL, and the usual credentials of a query. It is applied to an error before
// that is stored, and grouped with similar errors. Its result must never change, because the ids of those groups depend
// on it. To show a text, use [WithoutCredentials], which finds more.
func WithoutPasswords(text string) string {
	if strings.Contains(text, "?") {
		text = queryCredential.ReplaceAllString(text, "${1}"+credentialMask)
	}
	if !strings.Contains(text, "@") {
		return text
	}
	return urlPassword.ReplaceAllString(text, "${1}"+credentialMask+"@")
}

// WithoutURLPasswords masks only the logins of URLs and the paths of webhooks. Use it for a message's data, in which a
// name such as "token" is too weak a sign of a secret.
func WithoutURLPasswords(text string) string {
	return MaskSpans(text, sortSpans(findThroughEscapes(text, maxEscapeDepth, findInURLs)))
}

// portAndMore matches what only looks like a password in a row such as http://shop:8080,ada@example.org: a port and a
// separator.
var portAndMore = regexp.MustCompile(`^\d+[,;|<]`)

func findURLPasswords(text string) (spans []Span) {
	if !strings.Contains(text, "@") {
		return nil
	}
	for _, at := range urlPassword.FindAllStringSubmatchIndex(text, -1) {
		s := Span{at[3], at[1] - len("@")} // from the end of the group to the @
		if !portAndMore.MatchString(s.of(text)) && !isMask(s.of(text)) {
			spans = append(spans, s)
		}
	}
	return spans
}

// findInQueries finds the values of queryCredential. That pattern is slow, so it gets only the text from each ? to the
// next space.
func findInQueries(text string) (spans []Span) {
	for from := 0; ; {
		start := strings.IndexByte(text[from:], '?')
		if start < 0 {
			return spans
		}
		start += from
		query, _, _ := strings.Cut(text[start:], " ")
		for _, at := range queryCredential.FindAllStringSubmatchIndex(query, -1) {
			spans = append(spans, Span{start + at[3], start + at[1]}) // from the end of the group to the end of the match
		}
		from = start + len(query)
	}
}

// loginURL matches a whole URL with a password, even one whose special characters were not percent-encoded.
var loginURL = regexp.MustCompile(`(?s)^[a-zA-Z][\w+.-]*://[^\s:/@]*:.+@\S*$`)

// IsURLWithPassword reports whether all of a word is a URL with a password, or with a credential in its query.
func IsURLWithPassword(word string) bool {
	scheme, _, isURL := strings.Cut(word, "://")
	if !isURL || strings.ContainsAny(scheme, " :=\"'") {
		return false
	}
	if loginURL.MatchString(word) {
		return true
	}
	return !strings.Contains(word, " ") && len(findNamed(word, lowerASCII(word))) > 0
}
