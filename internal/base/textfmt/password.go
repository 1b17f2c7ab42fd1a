package textfmt

import (
	"regexp"
	"strings"
)

var urlPassword = regexp.MustCompile(`(://[^\s:/?#"']*:)[^\s/?#"']+@`)

var queryCredential = regexp.MustCompile(`(?i)([?&](?:key|sig|[\w-]*(?:api[_-]?key|token|secret|password|signature))=)[^\s&#"')]+`)

// WithoutPasswords is the part of [WithoutCredentials] that an error loses before it is stored and grouped: the password
// of a URL, and the usual credentials of a query. It must not change, because released group ids depend on its result.
// To show a text, use [WithoutCredentials].
func WithoutPasswords(text string) string {
	if strings.Contains(text, "?") {
		text = queryCredential.ReplaceAllString(text, "${1}"+CredentialMask)
	}
	if !strings.Contains(text, "@") {
		return text
	}
	return urlPassword.ReplaceAllString(text, "${1}"+CredentialMask+"@")
}

// WithoutURLPasswords masks only the logins of URLs and the paths of webhooks. It is for data, in which a name such as
// token says too little.
func WithoutURLPasswords(text string) string {
	return MaskSpans(text, sortSpans(findThroughEscapes(text, maxEscapeDepth, findInURLs)))
}

// portAndMore is what stands between a host and a mail address in a row such as http://shop:8080,ada@example.org.
var portAndMore = regexp.MustCompile(`^\d+[,;|<]`)

func findURLPasswords(text string) (spans []Span) {
	if !strings.Contains(text, "@") {
		return nil
	}
	for _, at := range urlPassword.FindAllStringSubmatchIndex(text, -1) {
		s := Span{at[3], at[1] - len("@")}
		if !portAndMore.MatchString(s.of(text)) && !isMask(s.of(text)) {
			spans = append(spans, s)
		}
	}
	return spans
}

// findInQueries gives the slow pattern only the words that have a query.
func findInQueries(text string) (spans []Span) {
	for from := 0; ; {
		start := strings.IndexByte(text[from:], '?')
		if start < 0 {
			return spans
		}
		start += from
		query, _, _ := strings.Cut(text[start:], " ")
		for _, at := range queryCredential.FindAllStringSubmatchIndex(query, -1) {
			spans = append(spans, Span{start + at[3], start + at[1]})
		}
		from = start + len(query)
	}
}

// loginURL also fits a password that should have been percent-encoded.
var loginURL = regexp.MustCompile(`(?s)^[a-zA-Z][\w+.-]*://[^\s:/@]*:.+@\S*$`)

// IsURLWithPassword reports whether all of a word is a URL with a password, or with a credential in its query.
func IsURLWithPassword(word string) bool {
	scheme, _, isURL := strings.Cut(word, "://")
	if !isURL || strings.ContainsAny(scheme, " :=\"'") {
		return false
	}
	return loginURL.MatchString(word) || !strings.Contains(word, " ") && len(findNamed(word, lowerASCII(word))) > 0
}
